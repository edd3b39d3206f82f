"""Gives other nodes access to the devices of this node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import nullcontext
from functools import partial
from typing import Any, NamedTuple, NoReturn

from atoll.fairness.priority import prioritized
from atoll.world import DiskError, DiskFullError
from storage.device.payload import PayloadDamagedError
from storage.model.attachments import attach
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.errors import StoreError
from storage.model.fragments import Fragment
from storage.model.mutation import Mutation
from storage.model.mutation_wire import pack_outcomes, unpack_group
from storage.placement.epochs import Epochs
from storage.replica import reads
from storage.replica.decoding import Decode
from storage.replica.interface import Replica, ReplicaFailedError, StoredPayload, UploadMode
from storage.replica.local import LocalReplica
from storage.rpc import errors
from storage.rpc.connection import Reply
from storage.rpc.served_payloads import OpenPayloads, ServedUpload
from storage.rpc.server import Handler, Respond
from storage.rpc.session import Session
from storage.writer.client import CommitResult, CommitUnknownError, DeviceUnavailableError, GiveUp

READ_BLOCKS_MAX = 16
"""Maximum for one answer: 1 MiB."""
Data = bytes | memoryview


class Export(NamedTuple):
    """A device that other nodes may use.

    Attributes:
        device_id: from the device's description; a call that names another device is refused.
    """

    device_id: str
    replica: Replica


class ReplicaService:
    """Answers the calls of `storage.rpc.remote`.

    Args:
        exports: the devices, by number; may change at any time.
        epochs: the epochs of this process; calls that use outdated rings are refused.
    """

    def __init__(self, exports: Mapping[int, Export], epochs: Epochs | None = None) -> None:
        self._exports = exports
        self.epochs = epochs or Epochs()

    def handlers(self) -> dict[str, Handler]:
        """Return the handlers for an `RpcServer`."""
        found = {
            name: Handler(
                partial(self._read_index, name),
                is_at_once=True,
                unless=self._scans_wait if read.function in reads.SCANS else self._is_cold,
            )
            for name, read in reads.BY_NAME.items()
        }
        fragments = reads.FRAGMENTS.name  # may wait for the disk process
        found |= {
            fragments: Handler(partial(self._read_index, fragments)),
            "inline_payload": Handler(self._inline_payload, is_at_once=True, unless=self._is_cold),
            "commit": Handler(self._commit, start=self._start_commit),
            "read_payload": Handler(self._read_payload),
            "read_fragment": Handler(self._read_fragment),
            "create_payload": Handler(self._create_payload, is_at_once=True),
            "write_payload": Handler(self._write_payload),
            "publish_payload": Handler(self._publish_payload),
            "put_fragment": Handler(self._put_fragment),
            "abandon_payload": Handler(self._abandon_payload, is_at_once=True),
        }
        return found

    def _is_cold(self) -> bool:
        return any(
            isinstance(one.replica, LocalReplica) and one.replica.is_cold
            for one in self._exports.values()
        )

    def _scans_wait(self) -> bool:
        return self._is_cold() or any(
            isinstance(export.replica, LocalReplica) and export.replica.scans.are_long
            for export in self._exports.values()
        )

    def replica(self, number: Any, device_id: Any) -> Replica:
        """Return the device that a call names.

        Raises:
            WrongDeviceError: this node does not have it.
        """
        export = self._exports.get(number)
        if export is None:
            raise errors.WrongDeviceError(f"device {number} is not on this node")
        if export.device_id != device_id:
            raise errors.WrongDeviceError(
                f"device id of {number} is {export.device_id}, it should be {device_id}"
            )
        return export.replica

    def voter(self, number: Any, device_id: Any, epoch: Any) -> Replica:
        """Return the device that a call names, if its answer may count as a vote.

        Raises:
            WrongDeviceError: this node does not have it.
            WrongRingError: the caller uses outdated rings.
        """
        if type(epoch) is not int:
            raise errors.CallRefusedError("the epoch of the rings is no number")
        if epoch < self.epochs.floor:
            raise errors.WrongRingError(
                f"rings of epoch {epoch} no longer hold, it should be {self.epochs.floor} or later"
            )
        return self.replica(number, device_id)

    async def _read_index(
        self, name: str, session: Session, arguments: tuple[Any, ...], data: Data
    ) -> Reply:
        number, device_id, epoch, *rest = arguments
        replica, what = self.voter(number, device_id, epoch), reads.BY_NAME[name]
        try:
            values = [decode(value) for decode, value in zip(what.arguments, rest, strict=True)]
        except (ValueError, TypeError, IndexError) as error:
            raise errors.CallRefusedError(f"{name}: {error}") from error
        try:
            return Reply(await replica.read(what, *values))
        except StoreError as error:
            _tell(error)

    # payloads that are read

    async def _inline_payload(
        self, session: Session, arguments: tuple[Any, ...], data: Data
    ) -> Reply:
        number, device_id, epoch, fields = arguments
        replica = self.voter(number, device_id, epoch)
        try:
            return Reply(await replica.inline_payload(_readable(reads.OBJECT, fields)))
        except (StoreError, PayloadDamagedError, FileNotFoundError) as error:
            _tell(error)

    async def _read_payload(
        self, session: Session, arguments: tuple[Any, ...], data: Data
    ) -> Reply:
        number, device_id, fields, *blocks = arguments
        replica = self.replica(number, device_id)
        record = _readable(reads.OBJECT, fields)
        key = (number, device_id, record.payload_id, record.location)

        async def open_it() -> tuple[StoredPayload, int]:
            return await replica.open_payload(record), record.stored_size_bytes

        return await self._read(session, key, open_it, *blocks)

    async def _read_fragment(
        self, session: Session, arguments: tuple[Any, ...], data: Data
    ) -> Reply:
        number, device_id, prefix, write_id, fragment, *blocks = arguments
        replica = self.replica(number, device_id)
        key = (number, device_id, prefix, write_id, fragment)

        async def open_it() -> tuple[StoredPayload, int]:
            for one in await replica.read(reads.FRAGMENTS, prefix, write_id):
                if one.number == fragment:
                    stored = await replica.open_fragment(prefix, write_id, fragment)
                    return stored, one.layout.archive_bytes
            raise FileNotFoundError(f"fragment {fragment} of {write_id.hex()}")

        return await self._read(session, key, open_it, *blocks)

    async def _read(
        self,
        session: Session,
        key: tuple[object, ...],
        open_it: Callable[[], Awaitable[tuple[StoredPayload, int]]],
        first_block: int,
        blocks: int,
        verify: bool = True,
    ) -> Reply:
        if not 0 <= blocks <= READ_BLOCKS_MAX:
            raise errors.CallRefusedError(f"{blocks} blocks at once, of {READ_BLOCKS_MAX} at most")
        opened = session.shared(OpenPayloads)
        size_bytes = blocks * BLOCK_SIZE_BYTES
        await session.reserve(size_bytes)
        try:
            return await opened.read(key, open_it, first_block, blocks, verify=verify)
        except Exception as error:
            _tell(error)
        finally:
            session.unreserve(size_bytes)

    # payloads that are written

    async def _create_payload(
        self, session: Session, arguments: tuple[Any, ...], data: Data
    ) -> Reply:
        number, device_id, write_id, *rest = arguments
        mode = _readable(UploadMode, rest[0]) if rest else UploadMode.HASHED
        try:
            upload = await self.replica(number, device_id).create_payload(write_id, mode)
        except Exception as error:
            _tell(error)
        return Reply(session.hold(ServedUpload(upload)))

    async def _write_payload(
        self, session: Session, arguments: tuple[Any, ...], data: Data
    ) -> Reply:
        number, offset = arguments
        try:
            await _upload(session, number).write(offset, data)
        except Exception as error:
            _tell(error)
        return Reply()

    async def _publish_payload(
        self, session: Session, arguments: tuple[Any, ...], data: Data
    ) -> Reply:
        number, size_bytes, description = arguments
        try:
            location, identity = await _upload(session, number).publish(size_bytes, description)
        except Exception as error:
            _tell(error)
        finally:
            session.release(number)
        return Reply((location, identity))

    async def _abandon_payload(
        self, session: Session, arguments: tuple[Any, ...], data: Data
    ) -> Reply:
        session.release(arguments[0])
        return Reply()

    async def _put_fragment(
        self, session: Session, arguments: tuple[Any, ...], data: Data
    ) -> Reply:
        number, device_id, epoch, fields, description, deadline_s = arguments
        replica, fragment = self.voter(number, device_id, epoch), Fragment(*fields)
        try:
            with self.epochs.serving(epoch):
                await replica.put_fragment(fragment, description, data, deadline_s)
        except Exception as error:
            _tell(error)
        return Reply()

    # groups of mutations

    async def _commit(self, session: Session, arguments: tuple[Any, ...], data: Data) -> Reply:
        number, device_id, epoch, deadline_s, is_vote = arguments[:5]
        replica = self.voter(number, device_id, epoch)
        group, is_urgent = _group(arguments, data)
        try:
            apply = replica.commit if is_vote else replica.take
            with self.epochs.serving(epoch), prioritized() if is_urgent else nullcontext():
                outcomes = await apply(group, deadline_s)
        except Exception as error:
            _tell(error)
        return Reply(None, pack_outcomes(0, outcomes))

    def _start_commit(
        self, arguments: tuple[Any, ...], data: Data, respond: Respond
    ) -> GiveUp | None:
        number, device_id, epoch, deadline_s, is_vote = arguments[:5]
        if not is_vote:
            return None
        replica, vote = self.voter(number, device_id, epoch), _Vote(self.epochs, epoch, respond)
        group, is_urgent = _group(arguments, data)
        if is_urgent:
            with prioritized():
                give_up = replica.start_commit(group, deadline_s, vote.deliver)
        else:
            give_up = replica.start_commit(group, deadline_s, vote.deliver)
        if give_up is None:
            return None
        self.epochs.begin_serving(epoch)
        return partial(vote.cancel, give_up)


class _Vote:
    """A commit for another node, which uses that node's epoch until it ends."""

    def __init__(self, epochs: Epochs, epoch: int, respond: Respond) -> None:
        self._epochs = epochs
        self._epoch = epoch
        self._respond = respond

    def deliver(self, result: CommitResult) -> None:
        self._epochs.end_serving(self._epoch)
        if isinstance(result, list):
            self._respond(Reply(None, pack_outcomes(0, result)))
        elif isinstance(result, DeviceUnavailableError):
            self._respond(errors.NotSentError(str(result)))
        else:
            self._respond(errors.BrokenError(str(result)))

    def cancel(self, give_up: GiveUp) -> None:
        self._epochs.end_serving(self._epoch)
        give_up()


def _group(arguments: tuple[Any, ...], data: Data) -> tuple[list[Mutation], bool]:
    """Return the group of a commit, and whether it has priority."""
    try:
        packed = arguments[5:]
        number, group = unpack_group(packed[0] if packed else data)
        return attach(group, data) if packed else group, number < 0
    except (ValueError, TypeError, IndexError) as error:
        raise errors.CallRefusedError(f"no group of mutations: {error}") from error


def _upload(session: Session, number: Any) -> ServedUpload:
    upload = session.get(number)
    if not isinstance(upload, ServedUpload):
        raise errors.CallRefusedError("there is no such upload")
    return upload


def _readable(decode: Decode, value: Any) -> Any:
    try:
        return decode(value)
    except (ValueError, TypeError, IndexError) as error:
        raise errors.CallRefusedError(f"no record: {error}") from error


def _tell(error: Exception) -> NoReturn:
    """Raise a device's error in the form that other nodes get; any other error is our fault."""
    for known, kind in _TOLD:
        if isinstance(error, known):
            raise kind(str(error)) from error
    raise error


# The first entry that matches is used.
_TOLD: tuple[tuple[type[Exception], type[errors.RpcError]], ...] = (
    (ReplicaFailedError, errors.DiskFailedError),
    (PayloadDamagedError, errors.DamagedError),
    (FileNotFoundError, errors.NotThereError),
    (DiskFullError, errors.NoRoomError),
    (DiskError, errors.DiskFailedError),
    (DeviceUnavailableError, errors.NotSentError),
    (CommitUnknownError, errors.BrokenError),
)
