"""The first phase of a connection: the client finds an export, and says how it wants replies."""

from __future__ import annotations

import struct
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass
from typing import Final, NoReturn

from atoll.world import Stream
from native.connection import NativeStream, NativeTls
from storage.volume.changes import SnapshotDiff
from storage.volume.errors import ERRORS
from storage.volume.export import Export
from storage.volume.nbd.wire import (
    ALLOCATION,
    ALLOCATION_ID,
    DIRTY_BITMAP,
    GREETING,
    OPTION,
    OPTION_MAGIC,
    Answer,
    Handshake,
    Info,
    Option,
    Transmission,
    option_reply,
)

OPTION_BYTES_MAX: Final = 64 * 1024
NAME_BYTES_MAX: Final = 4096
BITMAPS_MAX: Final = 16
BLOCK_SIZES: Final = (1, 4096, 32 * 2**20)
"""In bytes: the least, the best, and the most of a request that carries data."""


class ProtocolError(Exception):
    """The client does not speak the protocol; the connection has to be closed."""


class Incoming:
    """The bytes that a client sends."""

    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self.data = bytearray()

    async def more(self) -> None:
        """Wait for more bytes.

        Raises:
            EOFError: there are none; the client is gone.
        """
        received = await self.stream.receive()
        if not received:
            raise EOFError
        self.data += received

    async def take(self, size_bytes: int) -> bytes:
        """Return the next bytes; raises as `more`."""
        while len(self.data) < size_bytes:
            await self.more()
        taken = bytes(self.data[:size_bytes])
        del self.data[:size_bytes]
        return taken


@dataclass(frozen=True, slots=True)
class Offer:
    """What a client can get.

    Attributes:
        open: serves an export.
        names: lists all exports; None if that is not for this client.
        tls: if given, it gets nothing without.
        bitmaps: returns an export's dirty bitmaps by name; None if this client gets none.
    """

    open: Callable[[str], AbstractAsyncContextManager[Export]]
    names: Callable[[], Awaitable[list[str]]] | None
    tls: NativeTls | None
    bitmaps: Callable[[str], Awaitable[Mapping[str, SnapshotDiff]]] | None = None


@dataclass(frozen=True, slots=True)
class Agreement:
    """What was agreed on.

    Attributes:
        has_chunks: whether the client understands structured replies.
        has_status: whether it may ask which bytes are holes.
        bitmaps: the dirty bitmaps that it selected; their ids follow `ALLOCATION_ID`.
    """

    export: Export
    has_chunks: bool
    has_status: bool
    bitmaps: Sequence[SnapshotDiff] = ()


class _RefusedOptionError(Exception):
    """An option gets an error, and the negotiation goes on."""

    def __init__(self, answer: Answer, reason: str) -> None:
        self.answer = answer
        super().__init__(reason)


class Negotiation:
    """Negotiates with one client."""

    def __init__(self, incoming: Incoming, offer: Offer, held: AsyncExitStack) -> None:
        """Say nothing yet.

        Args:
            incoming: what the client sends.
            offer: for this client.
            held: gets the chosen export, which is in use until this closes.
        """
        self._stream = incoming.stream
        self._incoming = incoming
        self._offer = offer
        self._owed_tls = offer.tls
        self._held = held
        self._has_chunks = self._has_zeroes = False
        self._selected: dict[bytes, tuple[bool, list[SnapshotDiff]]] = {}  # for one export

    async def run(self) -> Agreement | None:
        """Return what was agreed on; None if the client wants nothing.

        Raises:
            EOFError: the client is gone.
            ProtocolError: it does not speak the protocol.
        """
        offered = Handshake.FIXED_NEWSTYLE | Handshake.NO_ZEROES
        await self._stream.send(GREETING + struct.pack(">H", offered))
        (flags,) = struct.unpack(">I", await self._incoming.take(4))
        if flags & ~int(offered) or not flags & Handshake.FIXED_NEWSTYLE:
            raise ProtocolError(f"the client's flags are {flags:#x}")
        self._has_zeroes = not flags & Handshake.NO_ZEROES
        while True:
            magic, option, length = OPTION.unpack(await self._incoming.take(OPTION.size))
            if magic != OPTION_MAGIC:
                raise ProtocolError("an option has no magic number")
            if length > OPTION_BYTES_MAX:
                raise ProtocolError(f"an option has {length} bytes")
            data = await self._incoming.take(length)
            if option == Option.ABORT:
                await self._stream.send(option_reply(option, Answer.ACK))
                return None
            if self._owed_tls:
                await self._secure(option, data, self._owed_tls)
                continue
            if option == Option.EXPORT_NAME:
                return await self._begin(data)
            try:
                agreement = await self._answer(option, data)
            except _RefusedOptionError as refusal:
                reason = str(refusal).encode()
                await self._stream.send(option_reply(option, refusal.answer, reason))
                continue
            await self._stream.send(option_reply(option, Answer.ACK))
            if agreement:
                return agreement

    async def _secure(self, option: int, data: bytes, tls: NativeTls) -> None:
        """Answer an option that comes before TLS ("FORCEDTLS" in the specification)."""
        if option == Option.EXPORT_NAME:
            raise ProtocolError("the client wants an export without TLS")
        if option != Option.STARTTLS or data:
            answer = Answer.ERR_INVALID if option == Option.STARTTLS else Answer.ERR_TLS_REQD
            await self._stream.send(option_reply(option, answer, b"TLS has to be started first"))
            return
        if self._incoming.data:
            raise ProtocolError("the client did not wait for TLS")
        if not isinstance(self._stream, NativeStream):
            raise ProtocolError("TLS needs a real socket")
        await self._stream.send(option_reply(option, Answer.ACK))
        await self._stream.secure(tls, server_side=True)
        self._owed_tls = None

    async def _names(self) -> list[str]:
        if self._offer.names is None:
            raise _RefusedOptionError(Answer.ERR_POLICY, "the names of exports are secret")
        try:
            return await self._offer.names()
        except ERRORS as error:
            raise _RefusedOptionError(Answer.ERR_UNKNOWN, str(error)) from error

    async def _answer(self, option: int, data: bytes) -> Agreement | None:
        """Do what an option asks for; the caller acknowledges it."""
        match option:
            case Option.LIST:
                _need(not data, "a list needs no data")
                for name in await self._names():
                    text = struct.pack(">I", len(name)) + name.encode()
                    await self._stream.send(option_reply(option, Answer.SERVER, text))
            case Option.STARTTLS if self._offer.tls:
                _refuse("TLS is started already")
            case Option.STRUCTURED_REPLY:
                _need(not data, "structured replies need no data")
                self._has_chunks = True
            case Option.INFO | Option.GO:
                return await self._choose(option, data)
            case Option.LIST_META_CONTEXT | Option.SET_META_CONTEXT:
                await self._choose_status(option, data)
            case _:
                raise _RefusedOptionError(Answer.ERR_UNSUP, f"option {option} is not known here")
        return None

    async def _begin(self, name: bytes) -> Agreement:
        """Serve an export in the old way, which has no way to refuse one."""
        try:
            export = await self._open(name, self._held)
        except _RefusedOptionError as refusal:
            raise ProtocolError(str(refusal)) from refusal
        agreement = self._agree(name, export)
        zeroes = bytes(124) if self._has_zeroes else b""
        head = struct.pack(">QH", export.size_bytes, self._flags(export))
        await self._stream.send(head + zeroes)
        return agreement

    async def _choose(self, option: int, data: bytes) -> Agreement | None:
        """Tell of an export, and serve it if the client wants to go on."""
        name, rest = _take_text(data)
        _need(len(rest) >= 2 and len(rest) == 2 + 2 * int.from_bytes(rest[:2], "big"), "cut off")
        wanted = struct.unpack(f">{len(rest) // 2 - 1}H", rest[2:])
        async with AsyncExitStack() as held:
            export = await self._open(name, held)
            told = struct.pack(">HQH", Info.EXPORT, export.size_bytes, self._flags(export))
            await self._stream.send(option_reply(option, Answer.INFO, told))
            if Info.NAME in wanted:
                told = struct.pack(">H", Info.NAME) + name
                await self._stream.send(option_reply(option, Answer.INFO, told))
            told = struct.pack(">HIII", Info.BLOCK_SIZE, *BLOCK_SIZES)
            await self._stream.send(option_reply(option, Answer.INFO, told))
            if option == Option.INFO:
                return None
            self._held.push_async_exit(held.pop_all())
        return self._agree(name, export)

    def _agree(self, name: bytes, export: Export) -> Agreement:
        has_status, bitmaps = self._selected.get(name, (False, []))
        return Agreement(export, self._has_chunks, has_status, bitmaps)

    async def _open(self, name: bytes, held: AsyncExitStack) -> Export:
        try:
            return await held.enter_async_context(self._offer.open(name.decode()))
        except (*ERRORS, UnicodeDecodeError) as error:
            raise _RefusedOptionError(Answer.ERR_UNKNOWN, str(error)) from error

    def _flags(self, export: Export) -> Transmission:
        flags = Transmission.HAS_FLAGS | Transmission.SEND_CACHE
        flags |= Transmission.SEND_FLUSH | Transmission.SEND_FUA
        if export.is_read_only or not export.is_single_connection:
            flags |= Transmission.CAN_MULTI_CONN
        if self._has_chunks:
            flags |= Transmission.SEND_DF
        if export.is_read_only:
            return flags | Transmission.READ_ONLY
        zeroes = Transmission.SEND_WRITE_ZEROES | Transmission.SEND_FAST_ZERO
        return flags | Transmission.SEND_TRIM | zeroes

    async def _choose_status(self, option: int, data: bytes) -> None:
        """List or select the metadata contexts that match the client's queries."""
        _need(self._has_chunks, "that needs structured replies")
        name, rest = _take_text(data)
        _need(len(rest) >= 4, "cut off")
        queries: list[bytes] = []
        count, rest = int.from_bytes(rest[:4], "big"), rest[4:]
        for _ in range(count):
            query, rest = _take_text(rest)
            queries.append(query)
        _need(not rest, "there is more than was announced")
        is_list = option == Option.LIST_META_CONTEXT
        has_status = _matches(ALLOCATION, queries, is_list=is_list)
        bitmaps = {
            context: bitmap
            for context, bitmap in (await self._bitmaps(name)).items()
            if _matches(context, queries, is_list=is_list)
        }
        if not is_list:
            _need(len(bitmaps) <= BITMAPS_MAX, f"select at most {BITMAPS_MAX} dirty bitmaps")
            self._selected = {name: (has_status, list(bitmaps.values()))}
        for id_, context in enumerate([ALLOCATION, *bitmaps], ALLOCATION_ID):
            if has_status or context != ALLOCATION:
                reply = struct.pack(">I", 0 if is_list else id_) + context
                await self._stream.send(option_reply(option, Answer.META_CONTEXT, reply))

    async def _bitmaps(self, export: bytes) -> dict[bytes, SnapshotDiff]:
        if self._offer.bitmaps is None:
            return {}
        try:
            bitmaps = await self._offer.bitmaps(export.decode(errors="replace"))
        except ERRORS as error:
            raise _RefusedOptionError(Answer.ERR_UNKNOWN, str(error)) from error
        return {DIRTY_BITMAP + name.encode(): bitmap for name, bitmap in bitmaps.items()}


def _matches(context: bytes, queries: Sequence[bytes], *, is_list: bool) -> bool:
    prefixes = tuple(query for query in queries if query.endswith(b":"))
    return context in queries or (is_list and (not queries or context.startswith(prefixes)))


def _take_text(data: bytes) -> tuple[bytes, bytes]:
    """Return a text that follows its length, and what is behind it."""
    _need(len(data) >= 4, "cut off")
    length = int.from_bytes(data[:4], "big")
    _need(length <= min(len(data) - 4, NAME_BYTES_MAX), "a text is too long, or cut off")
    return data[4 : 4 + length], data[4 + length :]


def _need(condition: bool, reason: str) -> None:
    if not condition:
        _refuse(reason)


def _refuse(reason: str) -> NoReturn:
    raise _RefusedOptionError(Answer.ERR_INVALID, reason)
