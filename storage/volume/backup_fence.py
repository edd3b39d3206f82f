"""Keeps a removal of backups from deleting what a new backup relies on, without any clock.

One object, the *fence*, is changed by compare-and-swap. It belongs to one removal, or to all
backups that are being made, and anybody may take it at any time. A removal records each batch of
writes in the fence before it deletes them, and the next holder completes that batch first. The
proof is in docs/design/deletion.md.

    8 bytes   ATOLLFNC
    1 byte    the version
    the rest  MessagePack: nil while backups hold it; otherwise the name and id of each write
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final, TypeAlias

import msgpack
from pydantic import TypeAdapter

from atoll.errors import OperatorError
from atoll.failures import ConflictError, NotFoundError
from atoll.object_store import Account, Condition, ConditionError, StoredObject, once, read_whole
from storage.model.reserved import BACKUP_FENCE, VOLUME_BACKUPS
from storage.volume.backup_lease import Renew

MAGIC: Final = b"ATOLLFNC\x01"
BATCH_MAX: Final = 64
"""Keeps the fence small enough to be stored in the index."""
ATTEMPTS_MAX: Final = 100
_RESET: Final = f"delete the object {BACKUP_FENCE} while no backup is being made or removed"

_Batch: TypeAlias = Sequence[tuple[str, str]]
_CONTENT: Final[TypeAdapter[_Batch | None]] = TypeAdapter(list[tuple[str, str]] | None)


class FencedError(OperatorError):
    """Another command has taken the fence."""

    def __init__(self) -> None:
        super().__init__("backups were removed while this one was being made; make it again")


class BackupFence:
    """One command's hold on the fence. Methods raise as those of `Account`.

    On cancel, and on failure: the next holder completes the recorded deletions.

    Args:
        renew: is awaited before each request of a batch.
        records_batches: false until every node obeys the fence. An older release would reuse a
            recorded chunk, and the next holder would delete it.
    """

    def __init__(self, account: Account, renew: Renew, *, records_batches: bool = True) -> None:
        self._records_batches = records_batches
        self._account = account
        self._renew = renew
        self._write_id = ""

    async def start_backup(self) -> None:
        """Take the fence, or share it with the backups that hold it."""
        await self._take(None)

    async def confirm(self) -> None:
        """Raise FencedError if another command has taken the fence."""
        if not is_write(self._write_id, await self._account.stat(VOLUME_BACKUPS, BACKUP_FENCE)):
            raise FencedError

    async def start_removal(self, name: str) -> None:
        """Take the fence, and delete the present write of a backup's list."""
        await self._take(batch := await self._identify([name]))
        try:
            await self._complete(batch)
        except ConflictError:  # it is locked, and no later command should try to delete it
            await self.end_removal()
            raise

    async def delete(self, names: Sequence[str], condition: Condition = bool) -> None:
        """Delete the present writes of those objects that meet a condition.

        Raises:
            FencedError: the fence was taken since `start_removal`.
        """
        for start in range(0, len(names), BATCH_MAX):
            if batch := await self._identify(names[start : start + BATCH_MAX], condition):
                try:
                    await self._replace(self._write_id, batch)
                except ConditionError as error:
                    raise FencedError from error
                await self._complete(batch)

    async def end_removal(self) -> None:
        """Delete the fence, unless it was taken. No recorded chunk may be left."""
        await self._complete([(BACKUP_FENCE, self._write_id)])

    async def _take(self, batch: _Batch | None) -> None:
        for _ in range(ATTEMPTS_MAX):
            write_id, pending = await self._read()
            if batch is None and pending is None:
                self._write_id = write_id
                return None
            try:
                await self._complete(pending or ())
            except ConflictError as error:
                raise OperatorError(
                    f"an earlier removal of backups has to delete a locked object ({error}); "
                    f"unlock it, or {_RESET}"
                ) from error
            with suppress(ConditionError):
                return await self._replace(write_id, batch)
        raise OperatorError("other commands keep removing backups; try again later")

    async def _read(self) -> tuple[str, _Batch | None]:
        """Return the fence's write and content. A missing fence is like a completed removal."""
        try:
            stored, data = await read_whole(self._account, VOLUME_BACKUPS, BACKUP_FENCE)
        except NotFoundError:
            return "", ()
        with suppress(ValueError):
            if data.startswith(MAGIC):
                content = msgpack.unpackb(data.removeprefix(MAGIC))
                return stored.write_id, _CONTENT.validate_python(content)
        raise OperatorError(
            f"the object {BACKUP_FENCE} in {VOLUME_BACKUPS} is not a fence of version 1; "
            f"upgrade this node, or {_RESET}"
        )

    async def _replace(self, write_id: str, batch: _Batch | None) -> None:
        if batch and not self._records_batches:
            batch = ()
        content, condition = once(MAGIC + msgpack.packb(batch)), partial(is_write, write_id)
        stored = await self._account.write(
            VOLUME_BACKUPS, BACKUP_FENCE, content, condition=condition
        )
        self._write_id = stored.write_id

    async def _identify(self, names: Sequence[str], condition: Condition = bool) -> _Batch:
        """Return the present writes of objects. A listing may show writes that are in progress."""
        batch = []
        for name in names:
            await self._renew()
            stored = await self._account.stat(VOLUME_BACKUPS, name)
            if stored and condition(stored):
                batch.append((name, stored.write_id))
        return batch

    async def _complete(self, batch: _Batch) -> None:
        for name, write_id in batch:
            await self._renew()
            with suppress(ConditionError):  # it is gone, or was stored again
                await self._account.delete(
                    VOLUME_BACKUPS, name, condition=partial(is_write, write_id)
                )


def is_write(write_id: str, current: StoredObject | None) -> bool:
    """Return whether an object is this very write. An empty id stands for no object."""
    return write_id == (current.write_id if current else "")
