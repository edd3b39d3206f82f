"""The versions of the secret from which the cluster's master keys derive.

A version is first *pending*, and only decrypts. It encrypts once every node has it. When it has a
successor it is *revoked*, so that devices refuse new writes under it, and finally *retired*, which
erases it. No edit of `cluster.json` takes a step back, so all may be repeated.
"""

from __future__ import annotations

import math
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from atoll.cluster import WRAPPED, Cluster, read_cluster
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError, RefusedError
from atoll.supervisor.channel import ask_blocking
from atoll.world import DiskError, World

REREAD_S: Final = 1.0
REVOKED_KEYS_MAX: Final = 25_000
"""They fill half of the size above which `cluster.json` is unreadable."""


def current_version(cluster: Cluster) -> int:
    """Return the version that encrypts new data; they count from 1."""
    return len(cluster.encryption_secrets) - cluster.pending_secrets


def add_secret(cluster: Cluster, value: Any) -> Cluster:
    """Add a pending secret, given as (version, secret); raises OperatorError if that is taken."""
    version, secret = value
    secrets = cluster.encryption_secrets
    if version <= len(secrets):
        if secrets[version - 1] != secret:
            raise OperatorError(f"another rotation has taken version {version}")
        return cluster
    skipped = ("",) * (version - len(secrets) - 1)  # interrupted rotations never delivered these
    pending = version - current_version(cluster)
    return replace(
        cluster, encryption_secrets=(*secrets, *skipped, secret), pending_secrets=pending
    )


def activate_secret(cluster: Cluster, value: Any) -> Cluster:
    """Encrypt with a secret, unless a later one does; see `add_secret`."""
    cluster = add_secret(cluster, value)
    later = len(cluster.encryption_secrets) - value[0]
    return replace(cluster, pending_secrets=min(cluster.pending_secrets, later))


def revoke_keys(cluster: Cluster, fingerprints: Any) -> Cluster:
    """Add to the revoked keys, which also include those of the KMS key file."""
    revoked = {*cluster.revoked_keys, *fingerprints}
    if len(revoked) > REVOKED_KEYS_MAX:
        raise OperatorError(
            f"at most {REVOKED_KEYS_MAX:,} key versions can be revoked: delete unused versions "
            "from the key file, and revoked_keys from each node's cluster.json"
        )
    return replace(cluster, revoked_keys=tuple(sorted(revoked)))


def retire_secrets(cluster: Cluster, first_kept: Any) -> Cluster:
    """Erase all versions below one; raises OperatorError if one of them still encrypts."""
    if first_kept > current_version(cluster):
        raise OperatorError(f"version {current_version(cluster)} still encrypts new data")
    kept = cluster.encryption_secrets[first_kept - 1 :]
    return replace(cluster, encryption_secrets=("",) * (first_kept - 1) + kept)


class MasterSecrets:
    """Follows a node's secrets, so that a rotation needs no restart.

    Methods raise OperatorError if the file was never readable, or a secret cannot be unwrapped.
    """

    def __init__(
        self, world: World, data: Path, reread_s: float = REREAD_S, known: Cluster | None = None
    ) -> None:
        self._world = world
        self._data = data
        self._reread_s = reread_s
        self._cluster = known
        self._read_s = self._silent_s = -math.inf
        self._unwrapped: dict[str, str] = {}

    def cluster(self) -> Cluster:
        """Return the content of the file, as it was a moment ago."""
        return self._read(self._reread_s)

    def current(self) -> int:
        """Return the version that encrypts new data."""
        return current_version(self.cluster())

    def revoked(self) -> tuple[str, ...]:
        """Return the fingerprints of the revoked keys."""
        return self.cluster().revoked_keys

    def get(self, version: int) -> bytes:
        """Return a secret; empty if it is unknown or retired."""
        secrets = self.cluster().encryption_secrets
        if version > len(secrets):  # another process may have seen it first
            secrets = self._read(0).encryption_secrets
        secret = secrets[version - 1] if 0 < version <= len(secrets) else ""
        return bytes.fromhex(self._unwrap(secret) if secret.startswith(WRAPPED) else secret)

    def _read(self, age_s_max: float) -> Cluster:
        now_s = self._world.clock.monotonic_s()
        if now_s - self._read_s >= age_s_max:
            with suppress(RefusedError, DiskError, OSError):  # what was read before still holds
                self._cluster = read_cluster(self._world.disk, self._data) or self._cluster
                self._read_s = now_s
        if self._cluster is None:
            raise OperatorError(f"{self._data}: cluster.json cannot be read")
        return self._cluster

    def _unwrap(self, wrapped: str) -> str:
        """Fetch a secret from the supervisor's memory. That blocks, but only once for each."""
        clock = self._world.clock
        if wrapped not in self._unwrapped and clock.monotonic_s() - self._silent_s > REREAD_S:
            try:
                answer = ask_blocking(DataFolder(self._data).socket, f"secret {wrapped}")
            except (OSError, ValueError):
                self._silent_s = clock.monotonic_s()
            else:
                if "refused" in answer:
                    raise OperatorError(answer["refused"])
                self._unwrapped[wrapped] = answer["secret"]
        if wrapped not in self._unwrapped:
            raise OperatorError("the supervisor, which unwraps the master key, does not answer")
        return self._unwrapped[wrapped]
