"""Follows which versions of the master key the nodes have erased, for checks of commits."""

from __future__ import annotations

from atoll.cluster import FILE_NAME, read_cluster
from storage.model.object import ObjectRecord
from storage.model.reserved import TIERS
from storage.s3.encryption.seal import seal_of
from storage.simulation.cluster import Cluster
from storage.simulation.faults import DATA

_KEY_FILE = DATA.root / FILE_NAME


class ErasedKeys:
    """The versions that any node has erased."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._files: dict[int, object] = {}
        self._versions: set[int] = set()

    def refresh(self) -> bool:
        """Read the key files that were replaced; return whether another version was erased."""
        count = len(self._versions)
        for machine in self._cluster.machines:
            file = machine.disk.files.get(_KEY_FILE)
            if file is not self._files.get(machine.number):
                self._files[machine.number] = file
                keys = read_cluster(machine.disk, DATA.root)
                secrets = enumerate(keys.encryption_secrets if keys else (), 1)
                self._versions |= {version for version, secret in secrets if not secret}
        return len(self._versions) > count

    def missing_version(self, record: ObjectRecord) -> int:
        """Return the erased version that a record needs, or 0."""
        # The key of a tier object is in the record that points to it.
        if not self._versions or record.container.startswith(TIERS):
            return 0
        seal = seal_of(record.system)
        if seal is not None and seal.wrapped_key and seal.key_version in self._versions:
            return seal.key_version
        return 0
