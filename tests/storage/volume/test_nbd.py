"""The NBD protocol, byte by byte: what clients may do, and what they may not."""

from __future__ import annotations

import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from atoll.world import Stream
from native.volume import BLOCK_BYTES
from storage.volume.nbd.server import serve
from storage.volume.nbd.wire import Answer, Command, Errno, Flag, Option
from tests.distinct import distinct_bytes
from tests.storage.volume.volume_rig import SIZE_BYTES, A, Node, block, nodes

OPTION_MAGIC = 0x49484156454F5054
WHOLE = struct.pack(">I", 0)


class Client:
    """Speaks the protocol as its specification has it, or as a test wants."""

    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        self._data = b""

    async def take(self, size_bytes: int) -> bytes:
        while len(self._data) < size_bytes:
            received = await self.stream.receive()
            if not received:
                raise EOFError
            self._data += received
        taken, self._data = self._data[:size_bytes], self._data[size_bytes:]
        return taken

    async def greet(self, flags: int = 3) -> None:
        assert await self.take(18) == b"NBDMAGICIHAVEOPT\0\3"
        await self.stream.send(struct.pack(">I", flags))

    async def ask(self, option: int, data: bytes = b"") -> list[tuple[int, bytes]]:
        """Return all replies to an option: types and data."""
        await self.stream.send(struct.pack(">QII", OPTION_MAGIC, option, len(data)) + data)
        replies = []
        while not replies or replies[-1][0] in (2, 3, 4):
            magic, told, kind, length = struct.unpack(">QIII", await self.take(20))
            assert (magic, told) == (0x3E889045565A9, option)
            replies.append((kind, await self.take(length)))
        return replies

    async def go(self, export: str) -> None:
        replies = await self.ask(Option.GO, text(export) + b"\0\0")
        assert replies[-1][0] == Answer.ACK, replies

    async def send(
        self, command: int, offset: int = 0, length: int = 0, data: bytes = b"", flags: int = 0
    ) -> None:
        head = struct.pack(">IHHQQI", 0x25609513, flags, command, 77, offset, length or len(data))
        await self.stream.send(head + data)

    async def do(
        self, command: int, offset: int = 0, length: int = 0, data: bytes = b"", flags: int = 0
    ) -> int:
        """Do a command; return its error."""
        await self.send(command, offset, length, data, flags)
        magic, error, cookie = struct.unpack(">IIQ", await self.take(16))
        assert (magic, cookie) == (0x67446698, 77)
        return int(error)

    async def chunk(self) -> tuple[int, bytes]:
        """Return the type and data of a structured reply."""
        magic, flags, kind, cookie, length = struct.unpack(">IHHQI", await self.take(20))
        assert (magic, flags, cookie) == (0x668E33EF, 1, 77)
        return kind, await self.take(length)


def text(value: str) -> bytes:
    return struct.pack(">I", len(value)) + value.encode()


@asynccontextmanager
async def serving() -> AsyncIterator[Node]:
    async with nodes() as (node,), trio.open_nursery() as nursery:
        await node.attach()
        nursery.start_soon(serve, await node.world.network.listen("/nbd"), node.process.exports)
        yield node
        nursery.cancel_scope.cancel()


async def connected(node: Node) -> Client:
    return Client(await node.world.network.connect("/nbd"))


async def attached(node: Node) -> Client:
    client = await connected(node)
    await client.greet()
    await client.go(await node.attach())
    return client


async def test_options() -> None:
    async with serving() as node:
        export = await node.attach()
        await node.volumes.snapshot(A, "s")
        client = await connected(node)
        await client.greet()
        assert (await client.ask(99))[0][0] == Answer.ERR_UNSUP
        assert (await client.ask(Option.LIST, b"x"))[0][0] == Answer.ERR_INVALID
        names = [reply for _, reply in await client.ask(Option.LIST)]
        assert names == [text(export), text("a@s"), b""]
        for data in (
            b"",
            text(export),
            text(export) + b"\0\1",
            b"\xff" * 8,
            text(export) + b"\0" * 4,
        ):
            assert (await client.ask(Option.GO, data))[0][0] == Answer.ERR_INVALID
        for name in ("a", "a:", "b:1", "a@t", ""):
            assert (await client.ask(Option.INFO, text(name) + b"\0\0"))[0][0] == Answer.ERR_UNKNOWN
        status = text(export) + struct.pack(">I", 1) + text("base:allocation")
        assert (await client.ask(Option.SET_META_CONTEXT, status))[0][0] == Answer.ERR_INVALID
        assert await client.ask(Option.STRUCTURED_REPLY) == [(Answer.ACK, b"")]
        context = struct.pack(">I", 1) + b"base:allocation"
        assert await client.ask(Option.SET_META_CONTEXT, status) == [(4, context), (1, b"")]
        told = await client.ask(Option.INFO, text(export) + b"\0\0")
        assert struct.unpack(">HQ", told[0][1][:10]) == (0, SIZE_BYTES)
        assert await client.ask(Option.ABORT) == [(Answer.ACK, b"")]
        with pytest.raises(EOFError):
            await client.take(1)


async def test_the_old_way_to_choose_an_export() -> None:
    async with serving() as node:
        export = await node.attach()
        for flags, zeroes in ((3, 0), (1, 124)):
            client = await connected(node)
            await client.greet(flags)
            head = struct.pack(">QII", OPTION_MAGIC, Option.EXPORT_NAME, len(export))
            await client.stream.send(head + export.encode())
            assert struct.unpack(">Q", (await client.take(10 + zeroes))[:8]) == (SIZE_BYTES,)
            assert await client.do(Command.FLUSH) == 0


async def test_reads_and_writes_of_any_size() -> None:
    async with serving() as node:
        client = await attached(node)
        expected = bytearray(SIZE_BYTES)
        for offset, size_bytes in (
            (0, 1),
            (4095, 2),
            (5000, 9000),
            (SIZE_BYTES - 7, 7),
            (8192, 4096),
        ):
            expected[offset : offset + size_bytes] = data = distinct_bytes(size_bytes, offset)
            assert await client.do(Command.WRITE, offset, data=data, flags=Flag.FUA) == 0
        expected[4000:13000] = bytes(9000)
        assert await client.do(Command.WRITE_ZEROES, 4000, 9000) == 0
        expected[1:3] = bytes(2)
        assert await client.do(Command.TRIM, 1, 2, flags=Flag.FUA) == 0
        assert await client.do(Command.CACHE, 0, SIZE_BYTES) == 0
        assert await client.do(Command.READ, 0, SIZE_BYTES) == 0
        assert await client.take(SIZE_BYTES) == expected


async def test_structured_replies_and_status() -> None:
    async with serving() as node:
        export = await node.attach()
        client = await connected(node)
        await client.greet()
        await client.ask(Option.STRUCTURED_REPLY)
        status = text(export) + struct.pack(">I", 1) + text("base:allocation")
        await client.ask(Option.SET_META_CONTEXT, status)
        await client.go(export)
        assert await client.do(Command.WRITE, 8192, data=bytes(block(1, 2))) == 0
        flags = Flag.NO_HOLE
        assert await client.do(Command.WRITE_ZEROES, 32768, 4096, flags=flags) == 0
        await client.send(Command.READ, 8000, 200)
        assert await client.chunk() == (
            1,
            struct.pack(">Q", 8000) + bytes(192) + bytes(block(1)[:8]),
        )
        await client.send(Command.BLOCK_STATUS, 1000, 40000)
        extents = [(7192, 3), (8192, 0), (16384, 3), (4096, 0), (4136, 3)]
        told = struct.pack(">I", 1) + b"".join(struct.pack(">II", *one) for one in extents)
        assert await client.chunk() == (5, told)
        await client.send(Command.BLOCK_STATUS, 1000, 40000, flags=Flag.REQ_ONE)
        assert await client.chunk() == (5, told[:12])
        await client.send(Command.READ, SIZE_BYTES, 1)
        kind, told = await client.chunk()
        assert (kind, told[:4]) == (0x8001, struct.pack(">I", Errno.EINVAL))


async def test_bad_requests_change_nothing() -> None:
    async with serving() as node:
        client = await attached(node)
        data = bytes(block(1))
        assert await client.do(Command.WRITE, SIZE_BYTES - 4095, data=data) == Errno.ENOSPC
        assert await client.do(Command.WRITE, 2**64 - 1, data=data) == Errno.ENOSPC
        assert await client.do(Command.WRITE, 0, data=data, flags=1 << 9) == Errno.EINVAL
        assert await client.do(Command.READ, SIZE_BYTES, 1) == Errno.EINVAL
        assert await client.do(Command.READ, 0, 0) == Errno.EINVAL
        assert await client.do(Command.READ, 0, 2**32 - 1) == Errno.EINVAL
        assert await client.do(Command.TRIM, 1, SIZE_BYTES) == Errno.EINVAL
        assert await client.do(Command.BLOCK_STATUS, 0, 4096) == Errno.EINVAL
        assert await client.do(42, 0, 4096) == Errno.EINVAL
        fast = Flag.NO_HOLE | Flag.FAST_ZERO
        assert await client.do(Command.WRITE_ZEROES, 0, 4096, flags=fast) == Errno.ENOTSUP
        assert await node.read() == []


async def test_snapshots_are_read_only() -> None:
    async with serving() as node:
        await node.volumes.snapshot(A, "s")
        client = await connected(node)
        await client.greet()
        await client.go("a@s")
        assert await client.do(Command.WRITE, 0, data=bytes(4096)) == Errno.EPERM
        assert await client.do(Command.TRIM, 0, 4096) == Errno.EPERM
        assert await client.do(Command.FLUSH) == 0
        assert await client.do(Command.READ, 0, BLOCK_BYTES) == 0


@pytest.mark.parametrize(
    "sent",
    [
        b"GET / HTTP/1.1\r\n\r\n",
        struct.pack(">I", 0),
        struct.pack(">I", 3) + bytes(16),
        struct.pack(">IQII", 3, OPTION_MAGIC, Option.LIST, 2**32 - 1),
        struct.pack(">IQII", 3, OPTION_MAGIC, Option.EXPORT_NAME, 4) + b"none",
    ],
)
async def test_who_does_not_speak_the_protocol_is_cut_off(sent: bytes) -> None:
    async with serving() as node:
        client = await connected(node)
        await client.take(18)
        await client.stream.send(sent)
        with pytest.raises(EOFError):
            await client.take(1)


async def test_cut_off_and_oversized_writes_write_nothing() -> None:
    async with serving() as node:
        client = await attached(node)
        head = struct.pack(">IHHQQI", 0x25609513, 0, Command.WRITE, 1, 0, 8192)
        await client.stream.send(head + bytes(block(1)))
        await client.stream.aclose()
        client = await attached(node)
        await client.send(Command.WRITE, 0, 2**32 - 1)
        with pytest.raises(EOFError):
            await client.take(1)
        client = await attached(node)
        await client.stream.send(bytes(28))
        with pytest.raises(EOFError):
            await client.take(1)
        assert await node.read() == []


async def test_leaving_waits_for_what_is_under_way() -> None:
    async with serving() as node:
        client = await attached(node)
        await client.send(Command.WRITE, 0, data=bytes(block(5)), flags=Flag.FUA)
        await client.send(Command.DISC)
        assert (await client.take(16))[4:8] == WHOLE
        with pytest.raises(EOFError):
            await client.take(1)
        assert (await node.read(await node.attach()))[0] == 5


async def test_an_overwrite_succeeds_beside_a_write_that_finds_no_space(autojump_clock) -> None:
    async with serving() as node:
        await node.write(A, 0, 1)
        await node.close_all()
        await trio.sleep(40)  # spare files are deleted
        disk, client = node.machine.disk, await attached(node)
        disk.size_bytes -= disk.free_bytes(Path()) - 5 * node.fleet.layout.size_bytes
        heads = (
            struct.pack(">IHHQQI", 0x25609513, 0, Command.WRITE, at, at * BLOCK_BYTES, BLOCK_BYTES)
            for at in (1, 0)
        )
        await client.stream.send(b"".join(head + block(2) for head in heads))
        replies = set(struct.iter_unpack(">4xIQ", await client.take(32)))
        assert (replies, await node.read()) == ({(Errno.ENOSPC, 1), (0, 0)}, [2])
