"""The messages of the NBD protocol, as bytes. Names and numbers are those of its specification."""

from __future__ import annotations

import struct
from enum import IntEnum, IntFlag
from typing import Final, NamedTuple

GREETING: Final = b"NBDMAGICIHAVEOPT"
OPTION_MAGIC: Final = int.from_bytes(b"IHAVEOPT", "big")
REQUEST_MAGIC: Final = 0x25609513

OPTION: Final = struct.Struct(">QII")  # magic, option, length
REQUEST: Final = struct.Struct(">IHHQQI")  # magic, flags, command, cookie, offset, length
_OPTION_REPLY: Final = struct.Struct(">QIII")  # magic, option, type, length
SIMPLE_REPLY: Final = struct.Struct(">IIQ")  # magic, error, cookie
_CHUNK: Final = struct.Struct(">IHHQI")  # magic, flags, type, cookie, length
_OPTION_REPLY_MAGIC: Final = 0x3E889045565A9
SIMPLE_REPLY_MAGIC: Final = 0x67446698
CHUNK_MAGIC: Final = 0x668E33EF
_DONE: Final = 1
_ERROR_BIT: Final = 1 << 31

NO_EXPORT: Final = "there is no such volume, or it is not attached so on this node"
"""The CSI driver compares this text, because temporary failures have the same error code."""
ALLOCATION: Final = b"base:allocation"
ALLOCATION_ID: Final = 1
DIRTY_BITMAP: Final = b"qemu:dirty-bitmap:"
"""Followed by the name of the snapshot to compare with (QEMU's docs/interop/nbd.rst)."""
HOLE: Final = 3
"""The state of what is not allocated, and reads as zeroes."""


class Handshake(IntFlag):
    """Flags of the greeting and of its answer."""

    FIXED_NEWSTYLE = 1
    NO_ZEROES = 2


class Option(IntEnum):
    """What a client can ask for before it chooses an export."""

    EXPORT_NAME = 1
    ABORT = 2
    LIST = 3
    STARTTLS = 5
    INFO = 6
    GO = 7
    STRUCTURED_REPLY = 8
    LIST_META_CONTEXT = 9
    SET_META_CONTEXT = 10


class Answer(IntEnum):
    """Types of replies to options; those with the highest bit are errors."""

    ACK = 1
    SERVER = 2
    INFO = 3
    META_CONTEXT = 4
    ERR_UNSUP = _ERROR_BIT | 1
    ERR_POLICY = _ERROR_BIT | 2
    ERR_INVALID = _ERROR_BIT | 3
    ERR_TLS_REQD = _ERROR_BIT | 5
    ERR_UNKNOWN = _ERROR_BIT | 6
    ERR_TOO_BIG = _ERROR_BIT | 9


class Info(IntEnum):
    """What a client can be told of an export."""

    EXPORT = 0
    NAME = 1
    BLOCK_SIZE = 3


class Transmission(IntFlag):
    """What an export can do."""

    HAS_FLAGS = 1
    READ_ONLY = 2
    SEND_FLUSH = 4
    SEND_FUA = 8
    SEND_TRIM = 32
    SEND_WRITE_ZEROES = 64
    SEND_DF = 128
    CAN_MULTI_CONN = 256
    SEND_CACHE = 1024
    SEND_FAST_ZERO = 2048


class Command(IntEnum):
    """What a client can do with an export."""

    READ = 0
    WRITE = 1
    DISC = 2
    FLUSH = 3
    TRIM = 4
    CACHE = 5
    WRITE_ZEROES = 6
    BLOCK_STATUS = 7


class Flag(IntFlag):
    """Flags of commands."""

    FUA = 1
    NO_HOLE = 2
    DF = 4
    REQ_ONE = 8
    FAST_ZERO = 16


class Chunk(IntEnum):
    """Types of structured replies."""

    NONE = 0
    OFFSET_DATA = 1
    BLOCK_STATUS = 5
    ERROR = 0x8001


class Errno(IntEnum):
    """Errors, numbered as in Linux."""

    EPERM = 1
    EIO = 5
    EINVAL = 22
    ENOSPC = 28
    ENOTSUP = 95
    ESHUTDOWN = 108


class Request(NamedTuple):
    """One command.

    Attributes:
        flags: a combination of `Flag`.
        command: a number of `Command`, or an unknown one.
        cookie: comes back with the reply.
        offset: in bytes.
        length: in bytes.
    """

    flags: int
    command: int
    cookie: int
    offset: int
    length: int


def option_reply(option: int, answer: Answer, data: bytes = b"") -> bytes:
    """Return a reply to an option."""
    return _OPTION_REPLY.pack(_OPTION_REPLY_MAGIC, option, answer, len(data)) + data


def simple_reply(cookie: int, error: int = 0) -> bytes:
    """Return the reply to a command that returns nothing."""
    return SIMPLE_REPLY.pack(SIMPLE_REPLY_MAGIC, error, cookie)


def chunk_head(cookie: int, kind: Chunk, length: int, *, is_last: bool = True) -> bytes:
    """Return the head of a chunk of a structured reply."""
    return _CHUNK.pack(CHUNK_MAGIC, _DONE if is_last else 0, kind, cookie, length)


def error_chunk(cookie: int, error: Errno, reason: str) -> bytes:
    """Return the structured reply to a command that failed."""
    text = reason.encode()[:4096]
    data = struct.pack(">IH", error, len(text)) + text
    return chunk_head(cookie, Chunk.ERROR, len(data)) + data
