"""The steps that replace the cluster's secret. Pure: never waits, never sends.

======  ==================  ===========
step    signs and encrypts  accepts
======  ==================  ===========
stage   old                 old and new
switch  new                 old and new
retire  new                 new
======  ==================  ===========

A step begins when all nodes have taken the one before, so any two nodes understand each other.
No node ever forgets a secret with which it has encrypted.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, replace
from typing import Any

from atoll.cluster import Cluster, parse_cluster
from atoll.config.cluster_settings import ClusterSettings, adopt_settings
from atoll.crypto.master_secrets import current_version
from atoll.errors import OperatorError

_FIELDS = ("token_secret", "former_secrets", "staged_secret", "accepts_former")


def next_step(cluster: Cluster, new_secret: str) -> Cluster:
    """Return the cluster after one more step; `new_secret` is used if that begins a rotation."""
    if cluster.accepts_former:
        return replace(cluster, accepts_former=False)
    if not cluster.staged_secret:
        return replace(cluster, staged_secret=new_secret)
    return replace(
        cluster,
        token_secret=cluster.staged_secret,
        former_secrets=_used(cluster),
        staged_secret="",
        accepts_former=True,
    )


def step_count(cluster: Cluster) -> int:
    """Return how many steps a node has taken, over all rotations."""
    return 3 * len(cluster.former_secrets) + bool(cluster.staged_secret) - cluster.accepts_former


def describe_step(cluster: Cluster) -> dict[str, Any]:
    """Return what `take_step` needs to bring another node to the same step."""
    return {name: getattr(cluster, name) for name in _FIELDS}


def take_step(ours: Cluster, step: Mapping[str, Any]) -> Cluster:
    """Return a node's secrets after a step; one that it has taken before changes nothing.

    Of two staged secrets, the greater one wins. Each began on a node that had none, and that node
    refuses smaller ones. So a secret that has reached all nodes is never replaced.

    Raises:
        OperatorError: the step belongs to another rotation.
    """
    theirs = parse_cluster(asdict(ours) | {name: step[name] for name in _FIELDS})
    is_newer = (step_count(theirs), theirs.staged_secret) >= (step_count(ours), ours.staged_secret)
    if is_newer and _starts_with(theirs, _used(ours)):
        return theirs
    if not is_newer and _starts_with(ours, theirs.all_secrets):
        return ours
    raise OperatorError("it has the keys of another rotation, so run the command there")


def adopt(ours: Cluster, fetched: Cluster) -> Cluster:
    """Return the secrets of a node that missed changes, and has fetched those of another node.

    Raises:
        OperatorError: it would lose a secret.
    """
    if not _starts_with(fetched, _used(ours)) or not _has_master_keys(fetched, ours):
        raise OperatorError("this node has keys that the token's node lacks; use another's token")
    # A node that was restored from an old backup has encrypted with a version that others retired.
    secrets, index = [*fetched.encryption_secrets], current_version(ours) - 1
    secrets[index] = ours.encryption_secrets[index]
    fetched = replace(fetched, encryption_secrets=tuple(secrets))
    return adopt_settings(fetched, ClusterSettings.of(ours))


def _has_master_keys(fetched: Cluster, ours: Cluster) -> bool:
    """A retired key is not needed, nor a pending one that the other node never got."""
    used = ours.encryption_secrets[: current_version(ours)]
    pairs = zip(used, fetched.encryption_secrets, strict=False)
    agrees = all(own == other for own, other in pairs if own and other)
    return agrees and len(fetched.encryption_secrets) >= len(used)


def _used(cluster: Cluster) -> tuple[str, ...]:
    return (*cluster.former_secrets, cluster.token_secret)


def _starts_with(cluster: Cluster, secrets: tuple[str, ...]) -> bool:
    return cluster.all_secrets[: len(secrets)] == secrets
