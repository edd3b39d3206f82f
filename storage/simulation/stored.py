"""Reads what the devices of a cluster hold, at once and without faults, for checks of commits."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import reduce

from storage.model.container import ContainerRecord, newer_container, read_container
from storage.model.index import Snapshot
from storage.model.object import ObjectRecord, object_prefix
from storage.model.versions import read_records
from storage.proxy.agreement.quorum import majority
from storage.simulation.cluster import Cluster
from storage.simulation.faults import Commit

Copies = dict[tuple[int, int], ObjectRecord]
"""The records of one version of a name, by storage policy and device."""


class Stored:
    """The indexes of all living devices.

    Args:
        without: the last commit, to see the state before it.
    """

    def __init__(self, cluster: Cluster, without: Commit | None = None) -> None:
        self._cluster = cluster
        self._without = without

    @property
    def snapshots(self) -> dict[int, Snapshot]:
        """The index of each device."""
        snapshots: dict[int, Snapshot] = {
            number: index.durable()
            for machine in self._cluster.machines
            for number, index in machine.indexes.items()
        }
        for number, copy in self._cluster.unmounted.items():
            snapshots[number] = copy.index.durable()
        if self._without is not None:
            snapshots[self._without.device] = self._without.before
        return snapshots

    def container(self, account: str, name: str) -> ContainerRecord | None:
        """Return the newest record that any device has of a container, unless it is a deletion."""
        name_hash = self._cluster.hasher(account, name)
        copies = (read_container(snapshot, name_hash) for snapshot in self.snapshots.values())
        records = [record for record in copies if record is not None]
        newest = reduce(newer_container, records) if records else None
        return newest if newest is not None and newest.alive else None

    def versions(self, name_hash: bytes, policies: Iterable[int]) -> dict[bytes, Copies]:
        """Return all records of a name, tombstones too, by version id."""
        versions: dict[bytes, Copies] = {}
        for policy in policies:
            prefix = object_prefix(policy, name_hash)
            for device, snapshot in self.snapshots.items():
                for record in read_records(snapshot, prefix):
                    versions.setdefault(record.version_id, {})[policy, device] = record
        return versions

    def has_majority(self, policy: int, name_hash: bytes, agrees: Callable[[int], bool]) -> bool:
        """Return whether a majority of a name's voters agree. An unfilled device has no vote."""
        cluster = self._cluster
        voters = cluster.placement.object(policy, name_hash)
        needed, agreeing = majority(len(voters)), list(filter(agrees, voters))
        filled = (cluster.machine_of(device).folder(device).is_filled() for device in agreeing)
        return len(agreeing) >= needed and sum(filled) >= needed
