"""A small client of NBD. Unlike fio it writes with FUA, and sends many requests by one call."""

from __future__ import annotations

import random
import socket
import statistics
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import cycle, islice
from urllib.parse import parse_qs, urlsplit

from storage.volume.nbd.wire import (
    GREETING,
    OPTION,
    OPTION_MAGIC,
    REQUEST,
    REQUEST_MAGIC,
    Command,
    Flag,
    Option,
)

BLOCK = random.randbytes(4096)
PAUSE_S = 0.002
_REPLY = struct.Struct(">IIQ")
_ERROR_BYTE = 7


@contextmanager
def connected(uri: str) -> Iterator[socket.socket]:
    """Connect to an export on a Unix socket."""
    parts = urlsplit(uri)
    with socket.socket(socket.AF_UNIX) as sock:
        sock.connect(parse_qs(parts.query)["socket"][0])
        sock.recv(len(GREETING) + 2, socket.MSG_WAITALL)
        name = parts.path[1:].encode()
        sock.sendall(b"\0\0\0\3" + OPTION.pack(OPTION_MAGIC, Option.EXPORT_NAME, len(name)) + name)
        sock.recv(10, socket.MSG_WAITALL)
        yield sock
        sock.sendall(REQUEST.pack(REQUEST_MAGIC, 0, Command.DISC, 0, 0, 0))


def read(uri: str, depth: int, size_bytes: int, seconds: float) -> float:
    """Read blocks at random; return how many a second."""
    offsets = list(range(0, size_bytes, len(BLOCK)))
    random.shuffle(offsets)
    requests = cycle(
        [REQUEST.pack(REQUEST_MAGIC, 0, Command.READ, one, one, len(BLOCK)) for one in offsets]
    )
    step = _REPLY.size + len(BLOCK)
    replies, sent, done, held = memoryview(bytearray(depth * step)), 0, 0, 0
    with connected(uri) as sock:
        begin_s = time.monotonic()
        while (now_s := time.monotonic()) < begin_s + seconds or done < sent:
            if now_s < begin_s + seconds and sent < done + depth:
                sock.sendall(b"".join(islice(requests, done + depth - sent)))
                sent = done + depth
            if not (got := sock.recv_into(replies[held:])):
                raise ConnectionError("the server is gone")
            if any(replies[_ERROR_BYTE : held + got : step]):
                raise OSError("a read failed")
            count, held = divmod(held + got, step)
            replies[:held] = replies[count * step : count * step + held]
            done += count
    return done / (now_s - begin_s)


def write(uri: str, depth: int, size_bytes: int, seconds: float) -> tuple[float, float]:
    """Write blocks at random; return how many a second, and the seconds of the slowest."""
    with connected(uri) as sock:
        begin_s, sent, done, slowest_s = time.monotonic(), 0, 0, 0.0
        sent_at: dict[int, float] = {}
        while (now_s := time.monotonic()) < begin_s + seconds or sent_at:
            if now_s < begin_s + seconds:
                cookies, sent = range(sent, done + depth), done + depth
                sent_at |= dict.fromkeys(cookies, now_s)
                sock.sendall(b"".join(_request(one, size_bytes) for one in cookies))
            replies = sock.recv(depth * _REPLY.size)
            if rest := -len(replies) % _REPLY.size:
                replies += sock.recv(rest, socket.MSG_WAITALL)
            if not replies:
                raise ConnectionError("the server is gone")
            for _, error, cookie in _REPLY.iter_unpack(replies):
                if error:
                    raise OSError(error, "a write failed")
                done, slowest_s = done + 1, max(slowest_s, time.monotonic() - sent_at.pop(cookie))
    return done / (now_s - begin_s), slowest_s


def paced_p99_s(uri: str, size_bytes: int, seconds: float) -> float:
    """Read and write blocks in turn, with pauses; return the 99th percentile of the latency."""
    latencies_s, commands = [], cycle([(Command.READ, b""), (Command.WRITE, BLOCK)])
    with connected(uri) as sock:
        for command, data in islice(commands, int(seconds / PAUSE_S)):
            time.sleep(PAUSE_S)
            offset = random.randrange(0, size_bytes, len(BLOCK))
            latencies_s.append(timed(sock, command, offset, data))
    return statistics.quantiles(latencies_s, n=100)[-1]


def timed(sock: socket.socket, command: Command, offset: int = 0, data: bytes = b"") -> float:
    """Send one request, and return its latency in seconds. A read is of one block."""
    start_s, size_bytes = time.monotonic(), len(BLOCK if command == Command.READ else data)
    sock.sendall(REQUEST.pack(REQUEST_MAGIC, 0, command, 0, offset, size_bytes) + data)
    if _REPLY.unpack(sock.recv(_REPLY.size, socket.MSG_WAITALL))[1]:
        raise OSError("a request failed")
    if command == Command.READ:
        sock.recv(size_bytes, socket.MSG_WAITALL)
    return time.monotonic() - start_s


def _request(cookie: int, size_bytes: int) -> bytes:
    offset = random.randrange(0, size_bytes, len(BLOCK))
    return REQUEST.pack(REQUEST_MAGIC, Flag.FUA, Command.WRITE, cookie, offset, len(BLOCK)) + BLOCK
