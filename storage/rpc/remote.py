"""A replica on another node. Every method is a call; payloads are sent in pieces."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import trio
from typing_extensions import Buffer

from atoll.fairness.priority import has_priority, request_priority
from storage.device.payload import PayloadDamagedError
from storage.model.attachments import detach
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.features import UPLOAD_MODES
from storage.model.fragments import Fragment
from storage.model.mutation import Mutation, Outcome, PackFragment
from storage.model.mutation_wire import pack_group, unpack_outcomes
from storage.model.object import ObjectRecord
from storage.placement.epochs import Epochs
from storage.replica.decoding import Decode, plain
from storage.replica.fragment_upload import upload_fragment
from storage.replica.interface import ReadNotOfferedError, ReplicaFailedError, UploadMode
from storage.replica.reads import Answer, Arguments, Read
from storage.rpc import errors
from storage.rpc.connection import Call, Reply
from storage.rpc.peer import Peer
from storage.rpc.remote_payload import ReadAhead, RemotePayload
from storage.rpc.remote_upload import RemoteUpload, create_upload, disk_error
from storage.writer.client import (
    CommitResult,
    CommitUnknownError,
    DeviceUnavailableError,
    GiveUp,
    OnResult,
)

READ_DEADLINE_S = 5.0
WRITE_DEADLINE_S = 30.0
OPENED_BLOCKS_MAX = 4
"""A payload with at most this many blocks is sent when it is opened, which saves a call."""
DOUBT_S = 2.0
"""For this time after a device failed to answer, it is asked only if others do not answer."""
_NOTHING_HAPPENED = (
    errors.NotSentError,
    errors.CallRefusedError,
    errors.WrongDeviceError,
    errors.WrongRingError,
)


class RemoteReplica:
    """A device of another node.

    Args:
        number: the device's id in the rings.
        device_id: the id that the device must have.
        peer: its node.
        read_ahead: memory for pieces that are fetched in advance; shared by the whole process.
        epochs: tracks which rings the requests of this process use.
        read_deadline_s: time limit for the answer to a read.
        write_deadline_s: time limit for the answer to a piece of an upload.
    """

    def __init__(
        self,
        number: int,
        device_id: str,
        peer: Peer,
        read_ahead: ReadAhead,
        epochs: Epochs | None = None,
        *,
        read_deadline_s: float = READ_DEADLINE_S,
        write_deadline_s: float = WRITE_DEADLINE_S,
    ) -> None:
        self._number = number
        self._device_id = device_id
        self._peer = peer
        self._read_ahead = read_ahead
        self._epochs = epochs or Epochs()
        self._read_deadline_s = read_deadline_s
        self._write_deadline_s = write_deadline_s
        self._doubted_until = 0.0

    @property
    def number(self) -> int:
        """The device's id in the rings."""
        return self._number

    @property
    def device_id(self) -> str:
        """The id that the device must have."""
        return self._device_id

    @property
    def address(self) -> str:
        """The address of its node."""
        return self._peer.address

    @property
    def is_local(self) -> bool:
        """False."""
        return False

    @property
    def is_reachable(self) -> bool:
        """Whether there is a connection, and the device answered the last request."""
        return self._peer.is_up and trio.current_time() >= self._doubted_until

    @property
    def has_mail(self) -> bool:
        """Whether a message to its node is waiting to be sent."""
        return self._peer.has_mail

    async def read(self, what: Read[Answer, *Arguments], *arguments: *Arguments) -> Answer:
        """Have the device's node answer from the index."""
        if what.is_optional:
            hello = self._peer.hello
            if hello is None:
                raise ReplicaFailedError(self._number, "its node is not connected")
            if what.name not in hello.features:
                raise ReadNotOfferedError(self._number, f"its node does not offer {what.name}")
        try:
            answer: Answer = await self._ask(what.name, what.answer, arguments)
        except errors.RpcError as error:
            raise self._failed(error) from error
        return answer

    # payloads

    async def inline_payload(self, record: ObjectRecord) -> bytes:
        """Return a payload that is stored in the device's index."""
        try:
            payload: bytes = await self._ask("inline_payload", plain, (record,))
            return payload
        except errors.RpcError as error:
            raise self._no_payload(error) from error

    async def open_payload(self, record: ObjectRecord) -> RemotePayload:
        """Open a payload that is stored in a file on the device."""
        blocks = -(-record.stored_size_bytes // BLOCK_SIZE_BYTES)
        first = blocks if blocks <= OPENED_BLOCKS_MAX else 0
        return await self._open("read_payload", (record,), first)

    async def open_fragment(
        self, prefix: bytes, write_id: bytes, number: int, blocks: int = 0
    ) -> RemotePayload:
        """Open the archive of a fragment."""
        return await self._open("read_fragment", (prefix, write_id, number), blocks)

    async def _open(self, method: str, subject: tuple[Any, ...], blocks: int) -> RemotePayload:
        payload = RemotePayload(
            self._peer,
            method,
            (self._number, self._device_id, *subject),
            self._no_payload,
            self._read_ahead,
            self._read_deadline_s,
        )
        await payload.open(blocks)
        return payload

    async def create_payload(
        self, write_id: bytes, mode: UploadMode = UploadMode.HASHED
    ) -> RemoteUpload:
        """Begin a payload file on the device. When its connection ends, it is discarded."""
        place = self._place
        try:
            connection = await self._peer.bulk(self._write_deadline_s)
            arguments: tuple[Any, ...] = (self._number, self._device_id, write_id)
            if UPLOAD_MODES.name in connection.hello.features:
                arguments += (int(mode),)
            return await create_upload(
                connection, arguments, place, self._write_deadline_s, self._peer.round_trip_s
            )
        except errors.NoRoomError as error:
            raise disk_error("create", place, error) from error
        except errors.RpcError as error:
            raise self._failed(error) from error

    async def put_fragment(
        self, fragment: Fragment, description: dict[str, str], archive: Buffer, deadline_s: float
    ) -> None:
        """Store a whole fragment: with one call, or step by step on an older node."""
        try:
            connection = await self._peer.bulk(self._write_deadline_s)
            if UPLOAD_MODES.name not in connection.hello.features:
                await upload_fragment(self, fragment, description, archive, deadline_s)
                return
            device = (self._number, self._device_id, self._epochs.asking)
            arguments = (*device, fragment, description, deadline_s)
            await connection.call("put_fragment", arguments, self._write_deadline_s, archive)
        except errors.NoRoomError as error:
            raise disk_error("write", self._place, error) from error
        except errors.RpcError as error:
            raise self._failed(error) from error

    # writes

    async def commit(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Apply a group of mutations on the device; return once it is durable."""
        return await self._commit(group, deadline_s, is_vote=True)

    async def take(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Store on the device what other replicas hold. This is not a vote."""
        return await self._commit(group, deadline_s, is_vote=False)

    def start_commit(
        self, group: Sequence[Mutation], deadline_s: float, on_result: OnResult
    ) -> GiveUp | None:
        """Send a group without waiting, if the connection has capacity for it."""
        priority = request_priority.get()
        express = None if priority is None else self._peer.express(priority)
        connection = express or self._peer.ready
        if connection is None or (express is not None and express.is_full):
            return None
        arguments, data = self._encode(group, deadline_s, True)
        try:
            call = connection.start("commit", arguments, trio.current_time() + deadline_s, data)
        except errors.RpcError:
            return None
        call.on_end = partial(self._deliver, on_result)
        return call.give_up

    async def _commit(
        self, group: Sequence[Mutation], deadline_s: float, *, is_vote: bool
    ) -> list[Outcome]:
        arguments, data = self._encode(group, deadline_s, is_vote)
        try:
            is_bulk = any(isinstance(one, PackFragment) for one in group)
            priority = request_priority.get()
            express = None if priority is None else self._peer.express(priority)
            via = await self._peer.bulk(deadline_s) if is_bulk else express or self._peer
            result = self._result_of(await via.call("commit", arguments, deadline_s, data))
        except errors.RpcError as error:
            raise self._commit_error(error) from error
        if isinstance(result, list):
            return result
        raise result

    def _encode(
        self, group: Sequence[Mutation], deadline_s: float, is_vote: bool
    ) -> tuple[tuple[Any, ...], bytes | memoryview]:
        """Return the arguments and data of a commit. An image is the data, if there is one."""
        arguments = self._number, self._device_id, self._epochs.asking, deadline_s, is_vote
        bare, image = detach(group)
        # The sign requests priority. Nodes of 0.4.0 ignore the number.
        number = -1 if request_priority.get() is not None and has_priority() else 0
        if image:
            return (*arguments, pack_group(number, bare)), image
        return arguments, pack_group(number, bare)

    def _deliver(self, on_result: OnResult, call: Call) -> None:
        error = call.error
        on_result(self._result_of(call.reply) if error is None else self._commit_error(error))

    def _result_of(self, reply: Reply) -> CommitResult:
        try:
            return unpack_outcomes(bytes(reply.data))[1]
        except (ValueError, TypeError) as error:
            return self._commit_error(error)

    def _commit_error(self, error: Exception) -> DeviceUnavailableError | CommitUnknownError:
        self._doubt()
        if isinstance(error, _NOTHING_HAPPENED):
            return DeviceUnavailableError(f"{self._place}: {error}")
        return CommitUnknownError(f"{self._place}: {error}")

    # how

    @property
    def _place(self) -> str:
        return f"{self._peer.address}/device-{self._number}"

    async def _ask(self, method: str, decode: Decode, arguments: Sequence[object]) -> Any:
        """Call a method.

        Raises:
            RpcError: the call failed, or its answer cannot be decoded.
        """
        priority = request_priority.get()
        express = None if priority is None else self._peer.express(priority)
        reply: Reply = await (express or self._peer).call(
            method,
            (self._number, self._device_id, self._epochs.asking, *arguments),
            self._read_deadline_s,
        )
        try:
            return decode(reply.value)
        except (ValueError, TypeError, IndexError) as error:
            raise errors.RemoteFaultError(f"{method} was answered with no answer") from error

    def _failed(self, error: errors.RpcError) -> ReplicaFailedError:
        self._doubt()
        reason = str(error).removeprefix(f"device {self._number}: ")
        return ReplicaFailedError(self._number, reason)

    def _doubt(self) -> None:
        self._doubted_until = trio.current_time() + DOUBT_S

    def _no_payload(self, error: errors.RpcError) -> Exception:
        if isinstance(error, errors.DamagedError):
            return PayloadDamagedError(Path(self._place), str(error))
        if isinstance(error, errors.NotThereError):
            return FileNotFoundError(str(error))
        return self._failed(error)
