"""Writes a payload to a device of another node."""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import trio
from typing_extensions import Buffer

from atoll.world import DiskError, DiskFullError
from storage.model.object import Location
from storage.rpc.connection import Call, Connection
from storage.rpc.errors import NoRoomError, RpcError

WINDOW_PIECES = 2
"""Pieces that may be sent before they are written: enough to keep disk and network busy."""
WINDOW_BYTES_MAX = 9 * 1024 * 1024
"""A part of 8 MiB, the default of AWS's clients, fits with its framing."""
LINK_BYTES_PER_S = 512 * 1024 * 1024
"""On a long link, a connection's uploads also share a window of a round trip at this rate."""
PIECE_BYTES_MAX = 2 * 1024 * 1024
"""Longer data is split. Heartbeats wait behind a piece, so it must cross a slow link in time."""


class RemoteUpload:
    """A payload that is sent over one connection. If that ends, the other side discards it.

    Args:
        connection: counts this upload among its users.
        number: the number of the upload on the other side.
        place: the name of the device, for messages.
        deadline_s: time limit for the answer to a piece.
        round_trip_s: of the link.
    """

    def __init__(
        self,
        connection: Connection,
        number: int,
        place: str,
        deadline_s: float,
        round_trip_s: float,
    ) -> None:
        self._window_bytes = min(int(round_trip_s * LINK_BYTES_PER_S), WINDOW_BYTES_MAX)
        self._connection = connection
        self._number = number
        self._place = place
        self._deadline_s = deadline_s
        self._size_bytes = 0
        self._pieces: deque[Call] = deque()
        self._is_open = True
        self._is_published = False

    async def write(self, data: Buffer) -> None:
        """Append data; wait if too much of the earlier data is not written yet.

        Raises:
            DiskFullError: the device has no room for this piece or an earlier one.
            DiskError: the disk or the node failed.
        """
        view = memoryview(data)
        for at in range(0, len(view), PIECE_BYTES_MAX):
            await self._write(view[at : at + PIECE_BYTES_MAX])

    async def _write(self, piece: memoryview) -> None:
        try:
            while len(self._pieces) >= WINDOW_PIECES and not self._fits(len(piece)):
                await self._settle()
            deadline = trio.current_time() + self._deadline_s
            if self._connection.is_full:
                await self._connection.room(deadline)
            arguments = (self._number, self._size_bytes)
            call = self._connection.start("write_payload", arguments, deadline, piece)
        except RpcError as error:
            raise disk_error("write", self._place, error) from error
        self._pieces.append(call)
        self._size_bytes += len(piece)

    def _fits(self, size_bytes: int) -> bool:
        """Return whether a piece fits into this upload's share of the window."""
        for call in self._pieces:
            size_bytes += call.size_bytes
        return size_bytes * self._connection.users <= self._window_bytes

    async def drain(self) -> None:
        """Wait for the answers to all pieces; see `Upload.drain`."""
        for call in list(self._pieces):
            await call.done.wait()
            if call.error is not None:
                raise disk_error("write", self._place, call.error) from call.error

    async def publish(
        self, description: dict[str, str], last: Buffer = b""
    ) -> tuple[Location, bytes]:
        """Make the payload durable on the device; see `Upload.publish`."""
        await self.write(last)
        try:
            # The other side waits for the pieces itself. Their errors are more precise.
            deadline = trio.current_time() + self._deadline_s
            arguments = (self._number, self._size_bytes, description)
            self._pieces.append(self._connection.start("publish_payload", arguments, deadline))
            while len(self._pieces) > 1:
                await self._settle()
            reply = await self._pieces.popleft().wait()
            location, identity = reply.value
            where, checksum = location
        except RpcError as error:
            raise disk_error("publish", self._place, error) from error
        self._is_published = True
        return Location(where, checksum), identity

    async def _settle(self) -> None:
        call = self._pieces.popleft()
        await call.wait()

    def abandon(self) -> None:
        """Discard the payload, on the other side too."""
        if not self._is_open:
            return
        self._is_open = False
        self._connection.users -= 1
        for call in self._pieces:
            call.give_up()
        self._pieces.clear()
        if not self._is_published:
            _abandon(self._connection, self._number, self._deadline_s)


async def create_upload(
    connection: Connection,
    arguments: tuple[Any, ...],
    place: str,
    deadline_s: float,
    round_trip_s: float,
) -> RemoteUpload:
    """Begin an upload; raises RpcError.

    On cancel: it is abandoned once its number arrives. The other side keeps only a limited number
    of uploads for a connection.
    """
    deadline = trio.current_time() + deadline_s
    connection.users += 1
    try:
        if connection.is_full:
            await connection.room(deadline)
        call = connection.start("create_payload", arguments, deadline)
        try:
            await call.done.wait()
        except trio.Cancelled:
            call.on_end = partial(_abandon_created, connection, deadline_s)
            if call.done.is_set():
                call.on_end(call)
            raise
        if call.error is not None:
            raise call.error
    except BaseException:
        connection.users -= 1
        raise
    return RemoteUpload(connection, call.reply.value, place, deadline_s, round_trip_s)


def _abandon_created(connection: Connection, deadline_s: float, call: Call) -> None:
    if call.error is None:
        _abandon(connection, call.reply.value, deadline_s)


def _abandon(connection: Connection, number: int, deadline_s: float) -> None:
    with suppress(RpcError):  # the connection has ended, which also discards the upload
        connection.start("abandon_payload", (number,), trio.current_time() + deadline_s)


def disk_error(operation: str, place: str, error: RpcError) -> DiskError:
    """Return the error that an upload raises for the error of a call."""
    kind = DiskFullError if isinstance(error, NoRoomError) else DiskError
    return kind(operation, Path(place), str(error))
