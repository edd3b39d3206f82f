"""Rotations that race or are interrupted never encrypt with a secret that a node lacks."""

from contextlib import suppress
from random import Random

import pytest

from atoll.cluster import create_cluster
from atoll.crypto.master_secrets import (
    activate_secret,
    add_secret,
    current_version,
    retire_secrets,
    revoke_keys,
)
from atoll.errors import OperatorError
from atoll.world import real_world

CLUSTER = create_cluster(real_world())


def rotation(nodes, random):
    value = max(len(node.encryption_secrets) for node in nodes) + 1, random.randbytes(32).hex()
    with suppress(OperatorError):
        for edit in (add_secret, activate_secret):
            for index in random.sample(range(len(nodes)), len(nodes)):
                yield
                nodes[index] = edit(nodes[index], value)


def test_racing_rotations():
    for seed in range(100):
        random, nodes = Random(seed), [CLUSTER] * 3
        rotations = [rotation(nodes, random) for _ in range(3)]
        for _ in range(random.randrange(25)):
            next(random.choice(rotations), None)
            for version in map(current_version, nodes):
                (secret,) = {node.encryption_secrets[version - 1] for node in nodes}
                assert secret
        list(rotation(nodes, random))
        assert len({retire_secrets(node, current_version(node)) for node in nodes}) == 1


def test_the_current_version_is_never_retired():
    with pytest.raises(OperatorError, match="still encrypts"):
        retire_secrets(add_secret(CLUSTER, (2, "00" * 32)), 2)


def test_revocations_never_make_the_cluster_file_too_large_to_read():
    with pytest.raises(OperatorError, match="revoked_keys"):
        revoke_keys(CLUSTER, [f"{number:012x}" for number in range(53_000)])
