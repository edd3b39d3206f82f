"""The invariant after every commit: all that an acknowledged object needs still exists.

A write counts as acknowledged once a majority holds its record, and until a majority holds a newer
one of that version. That is no later than a client learns of it, and it covers the objects of all
workloads and of the store itself. Such a write needs a record with its payload or with all its
fragments, in any storage policy, its tier object, its master key and its container's record. What
is in the trash counts as destroyed.

Clients would miss many of these losses: an overwrite or a repair from parity soon hides them.
"""

from __future__ import annotations

from collections import Counter, defaultdict

from storage.device import pack_index
from storage.model.container import TABLE as CONTAINERS
from storage.model.container import read_container
from storage.model.fragments import TABLE as FRAGMENTS
from storage.model.fragments import fragment_key, map_of
from storage.model.object import (
    POLICY_SIZE_BYTES,
    PREFIX_SIZE_BYTES,
    ObjectRecord,
    Where,
    is_same_payload,
    object_prefix,
)
from storage.model.object import TABLE as OBJECTS
from storage.model.reserved import bucket_of_hidden, is_hidden_of
from storage.model.tiers import tier_object_of
from storage.proxy.agreement.quorum import majority
from storage.simulation.activity import Activity, RunContext
from storage.simulation.checker import ViolationError
from storage.simulation.erased_keys import ErasedKeys
from storage.simulation.faults import Commit
from storage.simulation.stored import Copies, Stored

RECORD, PAYLOAD = "its record", "its payload"


class Durability(Activity):
    """Follows all acknowledged writes, and checks those that a commit concerns."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._cluster = run.cluster
        self._stored = Stored(run.cluster)
        self._policies: defaultdict[bytes, set[int]] = defaultdict(set)
        self._live: defaultdict[bytes, dict[bytes, ObjectRecord]] = defaultdict(dict)
        self._latest: dict[tuple[bytes, bytes], bytes] = {}
        # The name that needs a payload or a tier object, by the payload's id or the name's hash.
        self._owners: dict[bytes, bytes] = {}
        # A fragment that a fault has destroyed keeps its holder here until the cluster has healed.
        self._holders: dict[bytes, set[int]] = {}
        self._keys = ErasedKeys(run.cluster)

    def check_commit(self, commit: Commit) -> None:
        """Raise ViolationError if a commit destroys what is needed, or acknowledges a loss."""
        if commit.is_replay:  # the device passes through earlier states
            return
        for table, key, value in commit.changes:
            if table == CONTAINERS and value is None:
                self._check_removed_container(commit, key)
        names = self._follow(commit)
        if self._keys.refresh():
            names |= {
                name_hash
                for name_hash, records in self._live.items()
                if any(map(self._keys.missing_version, records.values()))
            }
        for name_hash in sorted(names):
            versions = self._stored.versions(name_hash, self._policies[name_hash])
            known = dict(self._live[name_hash])
            for version, copies in versions.items():
                self._update(name_hash, version, copies)
            for version, record in list(self._live[name_hash].items()):
                if loss := self._find_loss(self._stored, name_hash, record, versions):
                    del self._live[name_hash][version]
                    if record is not known.get(version) or self._was_whole(commit, record):
                        self._report(commit, record, loss)
                else:
                    self._check_key(commit, record, versions[version])

    async def check_at_rest(self) -> None:
        """Forget the holders that faults have taken: their fragments are rebuilt by now."""
        for key in self._holders:
            self._holders[key] = self._find_holders(key) or self._holders[key]

    def _find_holders(self, key: bytes) -> set[int]:
        snapshots = self._stored.snapshots.items()
        return {device for device, index in snapshots if index.get(FRAGMENTS, key)}

    def _check_key(self, commit: Commit, record: ObjectRecord, copies: Copies) -> None:
        key_version = self._keys.missing_version(record)
        # If faults have destroyed all its copies, only a newer record can be read.
        if key_version and any(copy.changed == record.changed for copy in copies.values()):
            self._report(commit, record, f"version {key_version} of its master key")

    def _check_removed_container(self, commit: Commit, key: bytes) -> None:
        """Report the removal of a container's last record, which would excuse every later loss."""
        removed = read_container(commit.before, key)
        if removed is None or not removed.alive:
            return
        for snapshot in self._stored.snapshots.values():
            other = read_container(snapshot, key)
            if other is not None and other.generation >= removed.generation:
                return
        for records in self._live.values():
            for record in records.values():
                if record.container_id == removed.id and record.container == removed.name:
                    raise _violation(commit, record, "its container's record")

    def _follow(self, commit: Commit) -> set[bytes]:
        """Note where a commit leaves fragments; return the hashes of the names that it concerns."""
        names, payloads = set[bytes](), set[bytes]()
        for table, key, value in commit.changes:
            name_hash = key[POLICY_SIZE_BYTES:PREFIX_SIZE_BYTES]
            if table == OBJECTS:
                self._policies[name_hash].add(int.from_bytes(key[:POLICY_SIZE_BYTES]))
                names.add(name_hash)
            elif table == FRAGMENTS and value is not None:
                self._holders.setdefault(key, set()).add(commit.device)
            elif table == FRAGMENTS:
                others = self._holders.get(key, set()) - {commit.device}
                # A device that has returned with its old contents holds it without a commit.
                self._holders[key] = others or self._find_holders(key)
                names.add(name_hash)
            elif value is None and table == "inline":
                payloads.add(key)
            elif value is None and table == pack_index.TABLE:
                payloads.add(key.removeprefix(pack_index.NAMES))
        owners = {self._owners[key] for key in names | payloads if key in self._owners}
        return names | owners

    def _update(self, name_hash: bytes, version: bytes, copies: Copies) -> None:
        """Note which write of a version is acknowledged now."""
        latest = self._latest.get((name_hash, version), b"")
        newer = {place: record for place, record in copies.items() if record.changed > latest}
        # Any devices count here, because the voters may change before the name's next commit.
        for policy, count in Counter(policy for policy, _ in newer).items():
            needed = majority(len(self._cluster.placement.object(policy, name_hash)))
            oldest = self._cluster.oldest_voters(policy, name_hash)
            among_oldest = sum((policy, device) in newer for device in oldest)
            if count >= needed or among_oldest >= majority(len(oldest)):
                self._live[name_hash].pop(version, None)
        writes = {(record.changed, policy): record for (policy, _), record in newer.items()}
        for (changed, policy), record in sorted(writes.items(), reverse=True):
            devices = {
                d for (p, d), copy in newer.items() if (copy.changed, p) == (changed, policy)
            }
            if self._stored.has_majority(policy, name_hash, devices.__contains__):
                self._latest[name_hash, version] = changed
                if record.is_data:
                    self._live[name_hash][version] = record
                    self._owners[self._tier_hash(record) or record.payload_id] = name_hash
                return

    def _was_whole(self, commit: Commit, record: ObjectRecord) -> bool:
        """Return false if a fault, and not the commit, has caused a loss.

        That includes a replacement which only a journal's replay has stored, unseen by this check.
        """
        before = Stored(self._cluster, without=commit)
        name_hash = self._cluster.hasher(record.account, record.container, record.name)
        versions = before.versions(name_hash, self._policies[name_hash])
        replaced_on: defaultdict[int, set[int]] = defaultdict(set)
        for (policy, device), copy in versions.get(record.version_id, {}).items():
            if _replaces(copy, record):
                replaced_on[policy].add(device)
        return not self._find_loss(before, name_hash, record, versions) and not any(
            before.has_majority(policy, name_hash, devices.__contains__)
            for policy, devices in replaced_on.items()
        )

    def _has_container(self, record: ObjectRecord) -> bool:
        """Return false for what a deleted container or bucket has left; it goes in any order."""
        if name := bucket_of_hidden(record.container):
            bucket = self._stored.container(record.account, name)
            if bucket is None or not is_hidden_of(record.container, bucket):
                return False
            return bucket.created < record.created  # older buckets share their hidden containers
        container = self._stored.container(record.account, record.container)
        return container is not None and container.id == record.container_id

    def _report(self, commit: Commit, record: ObjectRecord, loss: str) -> None:
        if self._has_container(record):
            raise _violation(commit, record, loss)

    def _find_loss(
        self, stored: Stored, name_hash: bytes, record: ObjectRecord, versions: dict[bytes, Copies]
    ) -> str:
        """Return what a write lacks; empty if nothing."""
        copies = versions.get(record.version_id, {})
        loss = RECORD
        for (policy, device), copy in copies.items():
            if copy.is_data and is_same_payload(copy, record):
                loss = self._find_payload_loss(
                    stored, object_prefix(policy, name_hash), device, copy
                )
                if not loss:
                    return ""
        # Faults may leave one copy, which a write in progress may replace. If that write is
        # undone, the commit that removes it reports the loss.
        is_being_replaced = any(_replaces(copy, record) for copy in copies.values())
        return "" if is_being_replaced and loss in (RECORD, PAYLOAD) else loss

    def _find_payload_loss(
        self, stored: Stored, prefix: bytes, device: int, record: ObjectRecord
    ) -> str:
        snapshots, payload_id = stored.snapshots, record.payload_id
        if tier_hash := self._tier_hash(record):
            versions = stored.versions(tier_hash, self._policies[tier_hash]).values()
            # An older tombstone only cancelled an attempt that its writer then repeated.
            records = [copy for copies in versions for copy in copies.values()]
            newest = max(records, key=lambda copy: copy.changed, default=None)
            return "" if newest is not None and newest.is_data else "its tier object"
        if (fragments := map_of(record)) is not None:
            for number, holder in enumerate(fragments.devices):
                key = fragment_key(prefix, payload_id, number)
                is_deleted = holder is not None and self._holders.get(key) == set()
                if is_deleted and not any(at.get(FRAGMENTS, key) for at in snapshots.values()):
                    return f"fragment {number}"
            return ""
        if record.location.where == Where.DAMAGED:
            return PAYLOAD
        snapshot, machine = snapshots[device], self._cluster.machine_of(device)
        exists = (
            snapshot.get("inline", payload_id) is not None
            or pack_index.find_place(snapshot, payload_id) is not None
            or machine.folder(device).payloads.path(payload_id) in machine.disk.files
        )
        return "" if exists else PAYLOAD

    def _tier_hash(self, record: ObjectRecord) -> bytes:
        target = tier_object_of(record)
        if target is None:
            return b""
        return self._cluster.hasher(record.account, target.container, target.name)


def _violation(commit: Commit, record: ObjectRecord, loss: str) -> ViolationError:
    name = f"{record.account}/{record.container}/{record.name[:80]}"
    return ViolationError(
        f"after a commit of device {commit.device}, the acknowledged write "
        f"{record.write_id.hex()} of {name!r} lacks {loss}"
    )


def _replaces(copy: ObjectRecord, record: ObjectRecord) -> bool:
    return copy.changed > record.changed and not (copy.is_data and is_same_payload(copy, record))
