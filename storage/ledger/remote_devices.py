"""Gives a count of the disks access to devices of other nodes.

The other nodes report what is in their indexes. Payloads are not read over the network; to verify
them, run the count on each node.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, TypeVar, TypeVarTuple

import trio

from storage.device.comparison import BUNDLE_NAMES_MAX, ranges_mask
from storage.ledger.entries import collections_of, fragments_of, marks_of
from storage.model.account import AccountRecord
from storage.model.collections import Collections
from storage.model.container import ContainerRecord
from storage.model.fragments import Fragment
from storage.model.object import Location, ObjectRecord, Where, object_prefix
from storage.model.row import Row
from storage.model.shards import has_current_rows
from storage.model.version_rows import versions_id
from storage.replica import reads
from storage.replica.interface import Replica
from storage.replicator.row_repair import read_rows
from storage.rpc.bundles import read_bundle

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")
Rows = list[tuple[bytes, Row]]


class Elsewhere:
    """A device of another node. Its methods block, and must run in a thread of trio's.

    Each raises ReplicaFailedError if the device does not answer.

    Args:
        replica: the device.
    """

    def __init__(self, replica: Replica) -> None:
        self._replica = replica

    def _ask(self, ask: Callable[..., Awaitable[Any]], *arguments: object) -> Any:
        return trio.from_thread.run(ask, *arguments)

    def read(self, read: reads.Read[T, *Arguments], *arguments: *Arguments) -> T:
        """Return the result of one read."""
        answer: T = self._ask(self._replica.read, read, *arguments)
        return answer

    def ranges(self, ring: bytes) -> set[int]:
        """Return the ranges of a ring in which the device has something."""
        told = self._ask(self._replica.read, reads.RANGE_STATES, ring, b"")
        return {state.number for state in told.states}

    def records(self, policy: int, number: int) -> list[tuple[bytes, ObjectRecord]]:
        """Return the records of a range; those with a damaged or missing payload are marked so."""
        found: list[tuple[bytes, ObjectRecord]] = []
        names = sorted(
            {one.name_hash for one in self._ask(marks_of, self._replica, policy, number)}
        )
        while names:
            done, copies = self._ask(read_bundle, self._replica, policy, names[:BUNDLE_NAMES_MAX])
            names = names[max(1, done) :]
            for copy in copies:
                record = copy.record
                if copy.is_hollow:
                    record = record._replace(location=Location(Where.DAMAGED))
                found.append((object_prefix(policy, copy.name_hash), record))
        return found

    def fragments(self, policy: int, number: int) -> list[Fragment]:
        """Return the fragments of a range."""
        fragments: list[Fragment] = self._ask(fragments_of, self._replica, policy, number)
        return fragments

    def collections(
        self, kind: Collections, number: int
    ) -> dict[bytes, tuple[ContainerRecord | AccountRecord, list[Rows]]]:
        """Return the containers or accounts of a range, with their current rows."""
        found = {}
        mask = ranges_mask(iter((number,)))
        for key in self._ask(collections_of, self._replica, kind, mask):
            is_account = kind is Collections.ACCOUNTS
            record = self._ask(
                self._replica.read, reads.ACCOUNT if is_account else reads.CONTAINER, key
            )
            if record is not None:
                own = [record.id] if is_account else [record.id, versions_id(record.id)]
                own = own if has_current_rows(record) else []
                rows = [self._ask(read_rows, self._replica, one, b"", b"") for one in own]
                found[key] = (record, rows)
        return found
