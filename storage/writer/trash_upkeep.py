"""Schedules the emptying of a device's trash, and moves leftover files into it."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final

from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import DiskError
from storage.device.pack_index import find_place
from storage.device.payload import PayloadDamagedError, PayloadFolder, read_description
from storage.device.transaction import Transaction
from storage.model.checksum import DamagedError
from storage.model.index import IndexFullError
from storage.model.trash import TrashEntry, read_entry
from storage.writer.leftover_sweep import FILES_PER_ROUND
from storage.writer.service import DiskService
from storage.writer.writer import Writer

INTERVAL_S: Final = 0.5
RETRY_S: Final = 10.0
log = get_logger()


class TrashUpkeep:
    """The background work of one disk process on its trash.

    Args:
        is_active: returns whether the cluster uses the trash.
    """

    def __init__(
        self,
        payloads: PayloadFolder,
        writer: Writer,
        service: DiskService,
        is_active: Callable[[], bool],
    ) -> None:
        self._payloads = payloads
        self._writer = writer
        self._service = service
        self._is_active = is_active
        self._files: deque[TrashEntry] = deque(maxlen=FILES_PER_ROUND)  # a full sweep finds others
        self._enable()

    def _enable(self) -> None:
        if not self._writer.trash.is_enabled and self._writer.expiry.age_s:
            self._writer.trash.is_enabled = self._is_active()

    def discard_file(self, name: bytes) -> None:
        """Queue a file that nothing refers to for the trash. Blocks; any thread may call it."""
        disk, path = self._payloads.disk, self._payloads.path(name)
        if not self._writer.trash.is_enabled or self._payloads.place(name) is not None:
            self._payloads.remove(name)
            return
        with suppress(FileNotFoundError, PayloadDamagedError, DiskError):
            description = read_description(disk, path)
            prefix = bytes.fromhex(description["place"])
            write_id = bytes.fromhex(description.get("write", name.hex()))
            with closing(disk.open(path)) as file:
                self._files.append(TrashEntry(name, prefix, write_id, file.size()))

    async def run(self) -> None:
        """Work until cancelled."""
        while True:
            self._enable()
            try:
                while self._files or self._writer.expiry.is_due():
                    await self._service.between_batches(self._step)
            except (DamagedError, DiskError, IndexFullError) as error:
                log.warning("emptying the trash is postponed", reason=str(error))
                await rest(RETRY_S)
            await rest(INTERVAL_S)

    def _step(self) -> None:
        if self._files:
            self._writer.transact(self._add_files)
        self._writer.expiry.step()

    def _add_files(self, txn: Transaction) -> None:
        while self._files:
            entry = self._files.popleft()
            if not (read_entry(txn.batch, entry.name) or find_place(txn.batch, entry.name)):
                txn.trash.add(txn.batch, entry)
