"""Settles the refunds that no request has collected; see `storage.proxy.objects.refunds`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from atoll.concurrency import gather
from storage.duties.failures import isolate
from storage.model.refunds import Refund
from storage.placement.epochs import Epochs
from storage.proxy.objects.refunds import NOTES_AT_ONCE, PAGE
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError


class RefundDuty:
    """Works through the notes of a node's devices."""

    def __init__(self, store: Store, replicas: Sequence[Replica], epochs: Epochs) -> None:
        self._store = store
        self._replicas = replicas
        self._epochs = epochs
        self._positions: dict[int, bytes] = {}

    async def run_once(self) -> None:
        """Settle the next page of each device. On cancel: unsettled notes remain."""
        for replica in self._replicas:
            after = self._positions.pop(replica.number, b"")
            try:
                notes = await replica.read(reads.REFUNDS, b"", after, PAGE)
            except ReplicaFailedError:
                continue  # it is reported already, and its peers have the same notes
            if len(notes) == PAGE:
                self._positions[replica.number] = notes[-1].key
            await gather(partial(self._settle, replica.number), notes, NOTES_AT_ONCE)

    async def _settle(self, device: int, note: Refund) -> None:
        with isolate(f"object {note.account}/{note.container}/{note.name}"), self._epochs.request():
            await self._store.refunds.settle(note, [device])
