"""Messages between nodes, sans-IO: frames with a checksum, a msgpack head and optional raw data.

    length of the body      4 bytes, big-endian
    xxh3-64 of the body     8 bytes: a bit that the network flips never reaches a store
    body                    kind (1 byte), number of the call (8), size of the head (4),
                            head (msgpack), data (the remaining bytes, unchanged)

===========  ==========================================  ============================
kind         head                                        sent by
===========  ==========================================  ============================
CALL         method, deadline in ms, arguments           client
RESULT       what the method returned                    server
ERROR        number of the error (`errors`), text        server
CANCEL       nothing: the caller does not wait any more  client
PING, PONG   nothing                                     client, server
GOODBYE      nothing: send no more calls                 server
HELLO        see `hello`                                 both, first
PROOF        see `hello` and `trust`                     both, second, and for each new key
REFUSED      the reason                                  both, instead of HELLO or PROOF
===========  ==========================================  ============================

The client is the side that made the connection.

If the top bit of the length is set, the data has checksums of its own, which its consumer verifies.
The frame's checksum then omits the data, and has the length as its seed. Older nodes refuse such a
frame, so it is used only with methods that they do not have.
"""

from __future__ import annotations

import struct
from typing import Any, Final, NamedTuple

import msgpack
import xxhash
from typing_extensions import Buffer

from atoll.buffers import allocate
from storage.model.packers import Packers
from storage.rpc.errors import CallRefusedError, ProtocolError

CALL: Final = 0
RESULT: Final = 1
ERROR: Final = 2
CANCEL: Final = 3
PING: Final = 4
PONG: Final = 5
GOODBYE: Final = 6
HELLO: Final = 7
PROOF: Final = 8
REFUSED: Final = 9

JOINED_BYTES_MAX: Final = 16 * 1024
"""Data up to this size is copied behind its head; larger data is sent without copying."""
LARGE_BYTES_MIN: Final = 64 * 1024
"""A frame of at least this size that arrives in pieces gets a buffer of its own."""
_FRAME: Final = struct.Struct(">IQ")
_HEAD: Final = struct.Struct(">BQI")
_FRAME_SIZE: Final = _FRAME.size
_HEAD_SIZE: Final = _HEAD.size
_IS_SUMMED: Final = 1 << 31
_BIG_INTEGER: Final = 1
"""msgpack's extension type for integers over 64 bits, such as the digests of rows."""


def _extend(value: object) -> msgpack.ExtType:
    if not isinstance(value, int):
        raise TypeError(f"{type(value).__name__} cannot be sent")
    size = value.bit_length() // 8 + 1
    return msgpack.ExtType(_BIG_INTEGER, value.to_bytes(size, signed=True))


def _shrink(code: int, data: bytes) -> int:
    if code != _BIG_INTEGER:
        raise ValueError(f"extension type {code} is unknown")
    return int.from_bytes(data, signed=True)


_PACKERS: Final = Packers(_extend)


class Message(NamedTuple):
    """A message from the other side.

    Attributes:
        kind: see the table above.
        call: its number; 0 for messages that belong to no call.
        head: unpacked; arrays are tuples.
        data: the bytes after the head.
    """

    kind: int
    call: int
    head: Any = None
    data: bytes | memoryview = b""


def encode(
    kind: int, call: int, head: Any, data: Buffer, size_bytes_max: int, *, is_summed: bool = False
) -> tuple[bytes, Buffer]:
    """Return a message in its wire format, in two parts; the second may be empty.

    Args:
        is_summed: whether the data has checksums of its own, so that the frame's may omit it.

    Raises:
        CallRefusedError: the message is too large.
    """
    packed: bytes = b"" if head is None else _PACKERS.pack(head)
    body = _HEAD.pack(kind, call, len(packed)) + packed
    rest = memoryview(data)
    size = len(body) + rest.nbytes
    if size > size_bytes_max:
        raise CallRefusedError(f"a message of {size} bytes is over the limit of {size_bytes_max}")
    if rest.nbytes <= JOINED_BYTES_MAX:
        if rest.nbytes:
            body += rest
        return _FRAME.pack(size, xxhash.xxh3_64_intdigest(body)) + body, b""
    if is_summed:
        return _FRAME.pack(size | _IS_SUMMED, xxhash.xxh3_64_intdigest(body, size)) + body, rest
    digest = xxhash.xxh3_64(body)
    digest.update(rest)
    return _FRAME.pack(size, digest.intdigest()) + body, rest


class MessageDecoder:
    """Splits a stream of bytes into messages.

    Args:
        size_bytes_max: maximum size of a message; may be changed between two messages.
    """

    def __init__(self, size_bytes_max: int) -> None:
        self.size_bytes_max = size_bytes_max
        self._held = b""
        self._large: memoryview | None = None
        self._filled = 0

    def feed(self, data: bytes) -> list[Message]:
        """Add data; return the messages that are complete now.

        Raises:
            ProtocolError: the data does not follow the protocol. The decoder cannot be used any
                more.
        """
        messages: list[Message] = []
        space = self.space
        if space is not None:
            count = min(len(space), len(data))
            space[:count] = memoryview(data)[:count]
            messages = self.advance(count)
            data = data[count:]
        pending = self._held + data if self._held else data
        view = memoryview(pending)
        at, end = 0, len(pending)
        while end - at >= _FRAME_SIZE:
            length, checksum = _FRAME.unpack_from(pending, at)
            size = length & ~_IS_SUMMED
            if size > self.size_bytes_max:
                raise ProtocolError(f"a message of {size} bytes is over the limit")
            stop = at + _FRAME_SIZE + size
            if stop > end:
                if size >= LARGE_BYTES_MIN:
                    # With its end aligned, data of whole pages can be written to disk directly.
                    large = self._large = allocate(stop - at, aligned_at=stop - at)
                    self._filled = end - at
                    large[: end - at] = view[at:]
                    at = end
                break
            messages.append(_open(view[at:stop], length, checksum))
            at = stop
        self._held = pending[at:]
        return messages

    @property
    def space(self) -> memoryview | None:
        """The missing part of a large frame. Bytes may be received there; then call `advance`."""
        return None if self._large is None else self._large[self._filled :]

    def advance(self, count: int) -> list[Message]:
        """Accept bytes that were written to `space`; see `feed`. A message owns its buffer."""
        self._filled += count
        large = self._large
        if large is None or self._filled < len(large):
            return []
        self._large = None
        length, checksum = _FRAME.unpack_from(large)
        return [_open(large, length, checksum)]

    @property
    def is_between_messages(self) -> bool:
        """Whether the stream may end here without losing data."""
        return not self._held and self._large is None


def _open(frame: memoryview, length: int, checksum: int) -> Message:
    body = frame[_FRAME_SIZE:]
    if len(body) < _HEAD_SIZE:
        raise ProtocolError("a message is too short")
    kind, call, size = _HEAD.unpack_from(body)
    end = _HEAD_SIZE + size
    checked, seed = (body[:end], len(body)) if length & _IS_SUMMED else (body, 0)
    if xxhash.xxh3_64_intdigest(checked, seed) != checksum:
        raise ProtocolError("a message failed its check")
    if kind > REFUSED or end > len(body):
        raise ProtocolError(f"a message of an unknown kind ({kind}) or size")
    head: Any = None
    if size:
        try:
            head = msgpack.unpackb(
                body[_HEAD_SIZE:end], use_list=False, strict_map_key=False, ext_hook=_shrink
            )
        except (ValueError, TypeError, OverflowError) as error:
            raise ProtocolError(f"a message has no head: {error}") from error
    if end == len(body):
        return Message(kind, call, head)
    data = body[end:]
    return Message(kind, call, head, data if len(data) > JOINED_BYTES_MAX else bytes(data))
