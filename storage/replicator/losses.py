"""Remembers when an operator let a device vote although it may lack acknowledged writes.

If such a voter lacks an earlier write, that does not show that the write failed. The same holds for
every device that is filled from it.
"""

from __future__ import annotations

from contextlib import suppress

from atoll.errors import OperatorError
from storage.device.ledger import ACCEPTED_LOSS
from storage.model.mutation import ACCEPTED, Prove
from storage.model.timestamp import ZERO, at_milliseconds
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import ReadNotOfferedError, Replica
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError


async def record_loss(store: Store, replica: Replica) -> None:
    """Note on a device that it may lack any write so far. Call this before it gets its vote.

    Raises:
        OperatorError: the device does not store the note.
    """
    until = at_milliseconds(int(1000 * store.time.estimate_s()) + 2 * store.clock.margin_ms)
    if not await _store(replica, until):
        raise OperatorError(f"device {replica.number} takes no writes now; repeat the command")


async def inherit_loss(local: Replica, peer: Replica) -> bool:
    """Copy a peer's note, if it is later than the device's own; return false if that failed."""
    try:
        until = await peer.read(reads.ACCEPTED_LOSS)
    except ReadNotOfferedError:
        return True
    if until == ZERO or until <= await local.read(reads.ACCEPTED_LOSS):
        return True
    return await _store(local, until)


async def _store(replica: Replica, until: bytes) -> bool:
    with suppress(DeviceUnavailableError, CommitUnknownError):
        return await replica.take([Prove(ACCEPTED_LOSS, until)], COMMIT_DEADLINE_S) == [ACCEPTED]
    return False
