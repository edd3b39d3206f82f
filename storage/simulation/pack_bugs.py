"""The patches of `storage.simulation.planted` for packs."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import storage.simulation.pack_faults
from atoll.world import DiskError
from storage.simulation.patches import Patch, Real


def sync_again(real: Real, appender: Any) -> None:
    """Ignore a failed sync, and trust the next one."""
    if appender._file is not None:
        with suppress(DiskError):
            appender._file.sync()
    real(appender)


def move_unsynced(real: Real, compaction: Any, *arguments: Any) -> None:
    """Take the copies that compaction has made for synced."""
    real(compaction, *arguments)
    compaction._appender._is_synced = True


def delete_first(real: Real, compaction: Any, entries: Any, txn: Any) -> None:
    """Delete a pack before its entries are copied."""
    txn.payloads.disk.unlink(txn.payloads.pack_path(entries[0].place.pack))
    with Patch(storage.simulation.pack_faults, "inspect_packs", lambda *_: None).applied():
        real(compaction, entries, txn)  # only a fault may reveal it
        compaction._appender.sync()


def convert_at_once(real: Real, txn: Any, name: bytes, checksum: bytes) -> Any:
    """Delete a file before its copy in a pack is committed."""
    size_bytes = real(txn, name, checksum)
    txn.payloads.remove(name)
    return size_bytes
