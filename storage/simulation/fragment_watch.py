"""Checks that no commit deletes the last copy of a live object's fragment.

Parity hides such a deletion from clients, and the reconstructor repairs it before the final checks.
"""

from __future__ import annotations

from collections import defaultdict

from storage.model.fragments import TABLE
from storage.model.object import POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES
from storage.model.versions import read_records
from storage.proxy.agreement.quorum import majority
from storage.simulation.activity import Activity, RunContext
from storage.simulation.faults import Commit
from storage.simulation.inspection import expect


class FragmentWatch(Activity):
    """Follows the copies of all fragments. Those that a fault has destroyed still count."""

    def __init__(self, run: RunContext) -> None:
        self._cluster = run.cluster
        self._holders: defaultdict[bytes, set[int]] = defaultdict(set)
        self._removed: defaultdict[tuple[int, bytes], set[bytes]] = defaultdict(set)

    def check_commit(self, commit: Commit) -> None:
        """Check the changes of a commit; raises ViolationError."""
        device, changes = commit.device, commit.changes
        for table, key, value in changes:
            if table == TABLE and value is not None:
                self._holders[key].add(device)
            elif table == TABLE:
                self._holders[key].discard(device)
                is_safe = self._holders[key] or not self._is_needed(device, key)
                expect(is_safe, f"device {device} deletes the last copy of fragment {key.hex()}")
        for table, key, value in changes:
            if table == "objects":
                removed = self._removed[device, key[:PREFIX_SIZE_BYTES]]
                (removed.add if value is None else removed.discard)(key)

    def _is_needed(self, device: int, key: bytes) -> bool:
        """Return whether a majority refers to a fragment that no other device has."""
        prefix, payload_id = key[:PREFIX_SIZE_BYTES], key[PREFIX_SIZE_BYTES:-1]
        referrers = set()
        for machine in self._cluster.machines:
            for number, index in machine.indexes.items():
                with index.snapshot() as snapshot:
                    if number != device and snapshot.get(TABLE, key) is not None:
                        return False  # its deletion there failed, or the device was set back
                    removed = self._removed[number, prefix]
                    if number != device and any(snapshot.get("objects", one) for one in removed):
                        continue  # it was set back to before the record's removal
                    records = read_records(snapshot, prefix)
                refers = any(one.is_visible and one.payload_id == payload_id for one in records)
                # A device without a vote may have copied a deleted record from a lagging peer.
                if refers and machine.folder(number).is_filled():
                    referrers.add(number)
        if not referrers:
            return False
        policy = int.from_bytes(prefix[:POLICY_SIZE_BYTES])
        voters = self._cluster.placement.object(policy, prefix[POLICY_SIZE_BYTES:])
        return len(referrers.intersection(voters)) >= majority(len(voters))
