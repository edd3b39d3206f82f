"""Reads a payload from a device of another node in pieces, some of them in advance.

The other node sends blocks as it finds them, with the checksums with which they were written. So
one check here covers its disk, its memory and the network. If that check fails, the other node is
asked again, to verify the blocks itself: that distinguishes a damaged file from a damaged transfer.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

import trio

from atoll.branch import Branch
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.features import STORED_SUMS
from storage.rpc.block_sums import block_sums
from storage.rpc.connection import Call, Connection, Reply
from storage.rpc.errors import BrokenError, NotSentError, RemoteFaultError, RpcError
from storage.rpc.peer import Peer

PIECE_BLOCKS_MAX = 16
PIECE_SIZE_BYTES = PIECE_BLOCKS_MAX * BLOCK_SIZE_BYTES
AHEAD_PIECES_MAX = 2
AHEAD_SIZE_BYTES_MAX = 32 * 1024 * 1024
ATTEMPTS = 2
_SUSPECT = Branch("payload: a block from another node failed its check, and was requested again")


class ReadAhead:
    """Memory for pieces that are fetched before their reader needs them.

    Args:
        size_bytes: for all payloads together. When it is used up, pieces are fetched only on
            demand.
    """

    def __init__(self, size_bytes: int = AHEAD_SIZE_BYTES_MAX) -> None:
        self._left_bytes = size_bytes

    def take(self, size_bytes: int) -> bool:
        """Reserve memory; return whether there was enough."""
        if size_bytes > self._left_bytes:
            return False
        self._left_bytes -= size_bytes
        return True

    def give_back(self, size_bytes: int) -> None:
        """Return reserved memory."""
        self._left_bytes += size_bytes


class _Piece:
    """Blocks that were requested, and may have arrived."""

    __slots__ = ("call", "data", "first_block", "stop_block", "taken_bytes")

    def __init__(self, call: Call, first_block: int, stop_block: int, taken_bytes: int) -> None:
        self.call = call
        self.first_block = first_block
        self.stop_block = stop_block
        self.taken_bytes = taken_bytes
        self.data: memoryview | None = None

    def contains(self, first_block: int, stop_block: int) -> bool:
        return self.first_block <= first_block and stop_block <= self.stop_block


class RemotePayload:
    """An open payload of another node. The other node need not keep it open.

    If a reader continues where it ended, pieces become larger, and the next ones are fetched in
    advance. So a small range transfers no more bytes than it needs, and a long one keeps the
    connection busy.

    Args:
        peer: the node.
        method: the method that reads blocks.
        subject: the arguments that say what to read.
        failure: converts the error of a call to the error that readers get.
        read_ahead: memory for pieces fetched in advance.
        deadline_s: time limit for an answer.
    """

    def __init__(
        self,
        peer: Peer,
        method: str,
        subject: tuple[Any, ...],
        failure: Callable[[RpcError], Exception],
        read_ahead: ReadAhead,
        deadline_s: float,
    ) -> None:
        self._peer = peer
        self._method = method
        self._subject = subject
        self._failure = failure
        self._read_ahead = read_ahead
        self._deadline_s = deadline_s
        self._connection: Connection | None = None
        self._pieces: deque[_Piece] = deque()
        self._size_bytes = 0
        self._next_block = -1  # where a sequential reader continues
        self._in_order = 0
        self._is_suspect = False

    async def open(self, blocks: int) -> None:
        """Check that the payload exists, and fetch its first blocks.

        Raises:
            Exception: the error that `failure` returns.
        """
        try:
            await self._receive(0, blocks)
        except BaseException as error:
            self.close()
            if isinstance(error, RpcError):
                raise self._failure(error) from error
            raise

    async def read_blocks(self, first_block: int, count: int) -> memoryview:
        """Return verified blocks, in the buffer into which they were received.

        On cancel: requests go on until `close`, so the read can be resumed.
        """
        self._in_order = self._in_order + 1 if first_block == self._next_block else 0
        self._next_block = first_block + count
        try:
            piece, data = await self._receive(first_block, count)
        except RpcError as error:
            raise self._failure(error) from error
        skip = (first_block - piece.first_block) * BLOCK_SIZE_BYTES
        return data[skip : skip + count * BLOCK_SIZE_BYTES]

    def close(self) -> None:
        """Give up the requests under way."""
        while self._pieces:
            self._drop()
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.users -= 1

    async def _receive(self, block: int, count: int) -> tuple[_Piece, memoryview]:
        """Return the piece that contains some blocks, and its data."""
        attempts = ATTEMPTS
        while True:
            try:
                piece = await self._piece(block, count)
                if piece.data is None:
                    piece.data = self._checked(piece, await piece.call.wait(is_resumable=True))
            except (BrokenError, NotSentError):
                self.close()  # the next attempt uses another connection
                attempts -= 1
                if not attempts:
                    raise
                continue
            if piece.data is not None:
                return piece, piece.data
            if self._is_suspect:
                raise RemoteFaultError("a block arrived damaged")
            _SUSPECT.reached()
            self._is_suspect = True
            self.close()

    async def _piece(self, block: int, count: int) -> _Piece:
        """Return the piece that contains some blocks, and request the next pieces if needed."""
        stop = min(block + count, -(-self._size_bytes // BLOCK_SIZE_BYTES))
        while self._pieces and not self._pieces[0].contains(block, stop):
            self._drop()
        large = PIECE_BLOCKS_MAX - PIECE_BLOCKS_MAX % (count or 1)  # no read spans two pieces
        if not self._pieces:
            if self._in_order and self._read_ahead.take(PIECE_SIZE_BYTES):
                await self._start(block, large, PIECE_SIZE_BYTES)
            else:
                await self._start(block, count, 0)
        while self._in_order > 1 and len(self._pieces) <= AHEAD_PIECES_MAX:
            stop = self._pieces[-1].stop_block
            if stop * BLOCK_SIZE_BYTES >= self._size_bytes:
                break
            if not self._read_ahead.take(PIECE_SIZE_BYTES):
                break
            await self._start(stop, large, PIECE_SIZE_BYTES)
        return self._pieces[0]

    async def _start(self, first_block: int, blocks: int, taken_bytes: int) -> _Piece:
        """Request blocks."""
        deadline = trio.current_time() + self._deadline_s
        try:
            if self._connection is None:
                connection = await self._peer.bulk(self._deadline_s)
                connection.users += 1
                self._connection = connection
            if self._connection.is_full:
                await self._connection.room(deadline)
            arguments = (*self._subject, first_block, blocks)
            if STORED_SUMS.name in self._connection.hello.features:
                arguments += (self._is_suspect,)
            call = self._connection.start(self._method, arguments, deadline)
        except BaseException:
            self._read_ahead.give_back(taken_bytes)
            raise
        piece = _Piece(call, first_block, first_block + blocks, taken_bytes)
        self._pieces.append(piece)
        return piece

    def _checked(self, piece: _Piece, reply: Reply) -> memoryview | None:
        """Return the blocks of an answer, or None if they do not match their checksums.

        Raises:
            RemoteFaultError: they are not the blocks that were requested.
        """
        sums, self._size_bytes = reply.value
        data = memoryview(reply.data)
        left = self._size_bytes - piece.first_block * BLOCK_SIZE_BYTES
        blocks = piece.stop_block - piece.first_block
        if len(data) != min(left, blocks * BLOCK_SIZE_BYTES):
            raise RemoteFaultError("another number of blocks arrived than was asked for")
        return data if block_sums(data) == sums else None

    def _drop(self) -> None:
        piece = self._pieces.popleft()
        if not piece.call.done.is_set():
            piece.call.give_up()
        self._read_ahead.give_back(piece.taken_bytes)
