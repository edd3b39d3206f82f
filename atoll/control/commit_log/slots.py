"""Keeps the log's entries in a fixed number of objects, which are reused in turn and never deleted.

An entry may only replace one with a lower sequence number, and the store checks that atomically.
So each number is written once, however long ago its writer last read the log. Deleting old entries
instead would let a frozen writer create its next entry a second time.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial

import trio

from atoll.control.commit_log.entry import CONTEXT, SLOTS, LogEntry, decode, encode
from atoll.control.commit_log.errors import DamagedLogError, FencedError, TrimmedError
from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer
from atoll.failures import NotFoundError, UnavailableError
from atoll.log import get_logger
from atoll.object_store import Account, ConditionError, StoredObject, once, read_whole
from atoll.together import together
from atoll.world import World

CONTAINER = "log"
SCANNERS = 16
RETRY_S_MIN, RETRY_S_MAX = 0.02, 0.5
INLINE_BYTES_MAX = 64 * 1024
"""Larger entries are compressed in a thread."""

log = get_logger()


class LogSlots:
    """The entries in the store. Methods raise UnavailableError if it does not respond."""

    def __init__(self, account: Account, secret: Secret, world: World, count: int = SLOTS) -> None:
        self.count = count
        self._account = account
        self._world = world
        self._sealer = Sealer(secret, CONTEXT, world.random)

    async def write(self, entry: LogEntry, *, is_patient: bool = False) -> int:
        """Store an entry and return its size in bytes. On cancel: it may still be stored.

        Args:
            is_patient: whether to retry until the store responds.

        Raises:
            FencedError: another process has written an entry of this number.
        """
        if sum(map(len, entry.changes.values())) > INLINE_BYTES_MAX:
            data = await self._world.threads.run(encode, entry, self._sealer)
        else:
            data = encode(entry, self._sealer)
        # The token identifies an earlier attempt whose outcome is unknown.
        token = self._world.random.randbytes(8).hex()
        metadata, failures = {"sequence": str(entry.sequence), "token": token}, 0

        def is_free(stored: StoredObject | None) -> bool:
            is_own = stored is not None and stored.metadata.get("token") == token
            return is_own or _sequence(stored) < entry.sequence

        while True:
            try:
                await self._account.write(
                    CONTAINER,
                    self._name(entry.sequence),
                    once(data),
                    metadata=metadata,
                    condition=is_free,
                )
                return len(data)
            except ConditionError as error:
                raise FencedError(f"another process wrote entry {entry.sequence}") from error
            except UnavailableError as error:
                if not is_patient:
                    raise
                failures += 1
                if failures.bit_count() == 1:
                    log.warning(
                        "cannot write commits to the store; will retry",
                        reason=str(error),
                        attempts=failures,
                    )
                await trio.sleep(min(RETRY_S_MIN * failures, RETRY_S_MAX))

    async def read(self, sequence: int) -> LogEntry | None:
        """Return an entry, or None if it is not written yet; also raises as `decode` does.

        Raises:
            TrimmedError: it is gone.
        """
        try:
            stored, data = await read_whole(self._account, CONTAINER, self._name(sequence))
        except NotFoundError:
            return None
        if _sequence(stored) < sequence:
            return None
        if _sequence(stored) > sequence or not data:
            raise TrimmedError(f"entry {sequence} is trimmed")
        if len(data) > INLINE_BYTES_MAX:
            return await self._world.threads.run(decode, data, sequence, self._sealer)
        return decode(data, sequence, self._sealer)

    async def last_sequence(self) -> int:
        """Return the number of the newest entry, or 0. A writer may have added more meanwhile."""
        first = last = await self._sequence_in(1)
        low, high = 1, self.count if first else 1
        while low < high:  # up to the newest entry, slots are at least as new as the first
            middle = (low + high + 1) // 2
            if (sequence := await self._sequence_in(middle)) >= first:
                low, last = middle, sequence
            else:
                high = middle - 1
        return last

    async def last(self) -> LogEntry | None:
        """Return the newest entry, or None if there is no log."""
        sequence = await self.last_sequence()
        try:
            return await self.read(sequence) if sequence else None
        except TrimmedError as error:
            raise UnavailableError("The commit log grows faster than it is read.") from error

    async def truncate(self, sequence: int) -> None:
        """Free the space of an entry that a checkpoint has replaced. Its number stays taken."""
        with suppress(ConditionError):
            await self._account.write(
                CONTAINER,
                self._name(sequence),
                once(b""),
                metadata={"sequence": str(sequence)},
                condition=lambda stored: _sequence(stored) == sequence,
            )

    async def scan(self) -> set[int]:
        """Return the numbers in all slots. Unlike `last_sequence`, this sees beyond gaps."""
        sequences, slots = set[int](), iter(range(1, self.count + 1))

        async def read() -> None:
            for slot in slots:
                sequences.add(await self._sequence_in(slot))

        async with together() as nursery:
            for _ in range(SCANNERS):
                nursery.start_soon(read)
        return sequences - {0}

    async def fill_gaps(self, sequences: set[int], last: int) -> None:
        """Take the numbers up to `last` that a scan did not find, as damaged entries."""
        for sequence in range(max(1, last - self.count + 1), last + 1):
            if sequence not in sequences:
                await self._account.write(
                    CONTAINER,
                    self._name(sequence),
                    once(b"lost"),
                    metadata={"sequence": str(sequence)},
                    condition=partial(_precedes, sequence),
                )

    async def _sequence_in(self, slot: int) -> int:
        try:
            async with self._account.read(CONTAINER, self._name(slot)) as opened:
                return _sequence(opened.about)
        except NotFoundError:
            return 0

    def _name(self, sequence: int) -> str:
        return f"{(sequence - 1) % self.count:05}"


def _precedes(sequence: int, stored: StoredObject | None) -> bool:
    return _sequence(stored) < sequence


def _sequence(stored: StoredObject | None) -> int:
    if stored is None:
        return 0
    try:
        return int(stored.metadata["sequence"])
    except (KeyError, ValueError) as error:
        raise DamagedLogError(f"slot {stored.name} has no sequence number") from error
