"""Checks after every commit that the records that clients rely on still exist.

It looks for the decision to destroy: a majority's tombstone, or a deleted container. So a lost
device cannot cause a false alarm, and the trash cannot hide a loss.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from storage.model.container import read_container
from storage.model.object import FORWARDED, POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES, ObjectRecord
from storage.model.reserved import bucket_of_hidden, bucket_of_parts, is_configuration, is_reserved
from storage.model.versions import read_records
from storage.proxy.agreement.quorum import majority
from storage.proxy.multipart.parts import upload_of
from storage.simulation.buckets.client import POLICY
from storage.simulation.buckets.model import DOCUMENT, OBJECT, PART, Bucket, Need
from storage.simulation.checker import ViolationError
from storage.simulation.cluster import Cluster
from storage.simulation.faults import Commit

_Location = tuple[bytes, str, bytes]
"""The container id, name and version id of a record."""


class NeedWatch:
    """Follows the records of some buckets and of their hidden containers."""

    def __init__(self, cluster: Cluster, buckets: Sequence[Bucket]) -> None:
        self._cluster = cluster
        self._buckets = buckets
        self._accounts = {bucket.account for bucket in buckets}
        # A repeated request may store the same content under several names; one is enough.
        self._records: dict[tuple[str, Need], dict[_Location, ObjectRecord]] = defaultdict(dict)
        self._votes: dict[object, set[int]] = defaultdict(set)
        self._deleted_at: dict[_Location, bytes] = {}
        self._deleted_containers: set[bytes] = set()

    def check_commit(self, commit: Commit) -> None:
        """Record a commit, and `check` if anything was destroyed."""
        has_destroyed = False
        for table, key, value in commit.changes:
            if value is not None and table == "objects":
                has_destroyed |= self._follow_name(commit, key[:PREFIX_SIZE_BYTES])
            elif value is not None and table == "containers":
                has_destroyed |= self._follow_container(commit, key)
        if has_destroyed:
            self.check()

    def check(self) -> None:
        """Raise ViolationError if something that must exist now was destroyed."""
        for bucket in self._buckets:
            for need in bucket.needs():
                losses = [
                    self._loss(record) for record in self._records[bucket.name, need].values()
                ]
                if all(losses):
                    reason = losses[-1] if losses else "it was never stored"
                    raise ViolationError(
                        f"bucket {bucket.name} needs the {need.kind} {need.name} ({need.etag}), "
                        f"but {reason}"
                    )

    def _loss(self, record: ObjectRecord) -> str:
        if self._deleted_at.get(_location(record), b"") >= record.changed:
            return "it was deleted"
        if record.container_id in self._deleted_containers:
            return "its container was deleted"
        return ""

    def _follow_name(self, commit: Commit, prefix: bytes) -> bool:
        has_destroyed = False
        for record in read_records(commit.after, prefix):
            if record.account not in self._accounts or record.write_id == FORWARDED:
                continue
            location = _location(record)
            if record.is_data and (need := _need_of(record)):
                known = self._records[bucket_of_hidden(record.container) or record.container, need]
                if location not in known or known[location].changed < record.changed:
                    known[location] = record
            elif not record.is_visible and record.changed > self._deleted_at.get(location, b""):
                policy = int.from_bytes(prefix[:POLICY_SIZE_BYTES])
                voters = self._cluster.placement.object(policy, prefix[POLICY_SIZE_BYTES:])
                if self._is_decided((location, record.changed), commit.device, voters):
                    self._deleted_at[location], has_destroyed = record.changed, True
        return has_destroyed

    def _follow_container(self, commit: Commit, key: bytes) -> bool:
        record = read_container(commit.after, key)
        if record is None or record.alive or record.account not in self._accounts:
            return False
        voters = self._cluster.placement.container(key)
        if self._is_decided((record.id, record.deleted), commit.device, voters):
            self._deleted_containers.add(record.id)
        return True

    def _is_decided(self, deletion: object, device: int, voters: Sequence[int]) -> bool:
        """Count a vote. A conditional deletion that reaches only a minority may still fail."""
        self._votes[deletion].add(device)
        return len(self._votes[deletion]) >= majority(len(voters))


def _location(record: ObjectRecord) -> _Location:
    return record.container_id, record.name, record.version_id


def _need_of(record: ObjectRecord) -> Need | None:
    if bucket_of_parts(record.container):
        return Need(PART, upload_of(record.name)[1], record.etag)
    if is_configuration(record.container):
        # The store may rewrite other documents, so a client does not know their ETags.
        return Need(DOCUMENT, record.name, record.etag if record.name == POLICY else "")
    return None if is_reserved(record.container) else Need(OBJECT, record.name, record.etag)
