"""The native front for S3's reads; see native/src/front/front.h.

Like native/ffi.py, this file calls C, so it checks everything that memory safety needs. Above all,
it keeps alive what C points to.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from json.encoder import encode_basestring_ascii
from typing import Any, Final, NamedTuple

from atoll.invariant import invariant
from native._kernels import ffi, lib
from native.store import StalledRead

HEAD_BYTES_MAX: Final = lib.FRONT_HEAD_BYTES_MAX
HEADERS_MAX: Final = lib.FRONT_HEADERS_MAX
TENANTS_MAX: Final = lib.FRONT_TENANTS_MAX
SPARE_CLIENTS_MAX: Final = 256
METHODS: Final = ("GET", "HEAD")
STATUSES: Final = (200, 206, 304)
_allocate: Final = ffi.new_allocator(should_clear_after_alloc=False)


class Outcome(IntEnum):
    """What became of a request. The reasons of the store follow, as `STORE` plus its status."""

    SERVED = lib.FRONT_SERVED
    RESUMED = lib.FRONT_RESUMED
    METHOD = lib.FRONT_METHOD
    INCOMPLETE = lib.FRONT_INCOMPLETE
    SYNTAX = lib.FRONT_SYNTAX
    HEADER = lib.FRONT_HEADER
    PARAMETER = lib.FRONT_PARAMETER
    SIGNATURE = lib.FRONT_SIGNATURE
    NO_GRANT = lib.FRONT_NO_GRANT
    CLOSING = lib.FRONT_CLOSING
    BUSY = lib.FRONT_BUSY
    METADATA = lib.FRONT_METADATA
    CONDITION = lib.FRONT_CONDITION
    STORE = lib.FRONT_STORE


class State(IntEnum):
    """The state of a lent connection. From `RETURNED` on, the front no longer uses it."""

    IDLE = lib.FRONT_IDLE
    READING = lib.FRONT_READING
    SENDING = lib.FRONT_SENDING
    RETURNED = lib.FRONT_RETURNED
    CLOSED = lib.FRONT_CLOSED
    BROKEN = lib.FRONT_BROKEN
    STALLED = lib.FRONT_STALLED


class Tally(NamedTuple):
    """The responses to one method.

    Attributes:
        statuses: how many had each of `STATUSES`.
        histogram: of their durations.
        duration_s: their sum.
    """

    method: str
    statuses: list[int]
    histogram: list[int]
    sent_bytes: int
    duration_s: float


def header_lines(headers: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Return headers as they are sent."""
    return b"".join(b"%b: %b\r\n" % header for header in headers)


def json_string(text: str) -> bytes:
    """Return a text as the access log has it."""
    return encode_basestring_ascii(text).encode("ascii")


class _Struct:
    """A C structure, with the buffers that its texts point to."""

    def __init__(self, kind: str, fields: dict[str, object]) -> None:
        self.pointer: Any = ffi.new(kind)
        self._buffers = []
        for name, value in fields.items():
            if isinstance(value, bytes):
                self._buffers.append(ffi.from_buffer(value))
                setattr(self.pointer, name, (self._buffers[-1], len(value)))
            else:
                setattr(self.pointer, name, value)


class NativeGrant(_Struct):
    """A `struct front_grant`, from its fields. It has expired until `extend` is called."""

    def __init__(self, signing_key: bytes, **fields: bytes | int) -> None:
        super().__init__("struct front_grant *", {**fields, "signing_key": list(signing_key)})
        self._tallied = 0

    def extend(self, expires_s: float) -> None:
        """Set the time of CLOCK_MONOTONIC at which it ends."""
        self.pointer.expires_us = int(expires_s * 1e6)

    def totals(self) -> tuple[int, int]:
        """Return how many requests and bytes were served under it."""
        return self.pointer.requests, self.pointer.sent_bytes

    def take_tallies(self) -> list[Tally]:
        """Return what was served since the last call."""
        if self._tallied == self.pointer.requests:
            return []
        self._tallied = self.pointer.requests
        tallies = [
            Tally(method, list(c.statuses), list(c.bins), c.sent_bytes, c.duration_us / 1e6)
            for method, c in zip(METHODS, self.pointer.tallies, strict=True)
        ]
        buffer = ffi.buffer(self.pointer.tallies)
        buffer[:] = bytes(len(buffer))
        return [tally for tally in tallies if any(tally.statuses)]


class Rest(NamedTuple):
    """The part of a body that the front could not read, and the grant for it."""

    grant: NativeGrant
    read: StalledRead


class _Client:
    """The memory for one lent connection after another."""

    __slots__ = ("_memory", "pointer", "tls")

    def __init__(self) -> None:
        self._memory = _allocate("char[]", lib.front_client_size())
        self.pointer = ffi.cast("struct front_client *", self._memory)
        self.tls: object = None


class Front:
    """A front. It knows lent connections by their descriptors.

    Args:
        store: the `struct store *`.
        headers: lines for every response.
        id_prefix: begins every request id.
        reserved: it declines paths with one of these as their first segment.
        process: the name in the access log; empty for no log.
        slow_s: the log says where a request waited if it took this long.
        bounds_s: of the histograms.
        log: takes whole lines of the access log.

    Raises:
        OSError: there are no descriptors left.
    """

    def __init__(
        self,
        store: Any,
        *,
        headers: bytes,
        id_prefix: bytes,
        reserved: Iterable[bytes],
        process: str,
        logs_json: bool,
        slow_s: float,
        bounds_s: Sequence[float],
        log: Callable[[str], None],
    ) -> None:
        invariant(len(bounds_s) == lib.FRONT_BOUNDS, "the front has a bin for each bound")
        fields = {
            "headers": headers,
            "id_prefix": id_prefix,
            "reserved": b"/".join(reserved),
            "process": json_string(process) if process else b"",
            "logs_json": logs_json,
            "slow_us": round(slow_s * 1e6),
            "bounds_us": [round(bound_s * 1e6) for bound_s in bounds_s],
        }
        self._settings = _Struct("struct front_settings *", fields)
        self._shared: Any = ffi.new("struct front_shared *")
        self._store = store
        self._log = log
        pointer = lib.front_new(self._settings.pointer, self._shared, store)
        if pointer == ffi.NULL:
            raise OSError(ffi.errno, os.strerror(ffi.errno))
        self._pointer = ffi.gc(pointer, lib.front_free)
        self._grants: dict[Any, NativeGrant] = {}
        self._clients: dict[int, _Client] = {}
        self._spare: list[_Client] = []
        self.descriptor = lib.front_epoll(pointer)

    def limit_heads(self, size_bytes: int) -> None:
        """Set the size of the longest head that it serves. At first it serves none."""
        self._settings.pointer.head_bytes_max = min(size_bytes, HEAD_BYTES_MAX)

    @property
    def served(self) -> int:
        """How many requests it has served completely."""
        return int(self._shared.outcomes[0])

    def outcomes(self) -> list[int]:
        """Return how many requests had each `Outcome`."""
        return list(self._shared.outcomes)

    def add_grant(self, grant: NativeGrant) -> bool:
        """Install a new grant; return False if there is no room for it."""
        invariant(grant.pointer not in self._grants, "a grant is installed once")
        if not lib.front_add_grant(self._pointer, grant.pointer):
            return False
        self._grants[grant.pointer] = grant
        return True

    def remove_grant(self, grant: NativeGrant) -> None:
        """End a grant. Its memory is kept until `forget_grant` succeeds."""
        lib.front_remove_grant(self._pointer, grant.pointer)

    def forget_grant(self, grant: NativeGrant) -> bool:
        """End a grant and free it; return False if requests still use it."""
        self.remove_grant(grant)
        if grant.pointer.users:
            return False
        del self._grants[grant.pointer]
        return True

    def lend(self, socket: int, tls: Any, address: str, received: bytes, is_closing: bool) -> bool:
        """Offer a connection. If this returns True, `release` must precede the socket's close.

        Args:
            tls: its `struct connection *`; None if it is plain.
            is_closing: whether to decline.
        """
        invariant(socket not in self._clients, "a connection is lent once")
        client = self._spare.pop() if self._spare else _Client()
        shown = json_string(address)
        self._shared.is_closing = is_closing
        state = lib.front_lend(
            self._pointer, client.pointer, socket, ffi.NULL if tls is None else tls,
            shown, len(shown), received, len(received),
        )  # fmt: skip
        if state < 0:
            self._spare.append(client)
            return False
        client.tls = tls
        self._clients[socket] = client
        self._drain_log()
        return True

    def turn(self, interrupt: int, idle_s: float, is_closing: bool, rivals: int) -> list[int]:
        """Serve for a short time; return the connections that the front has stopped using.

        Args:
            interrupt: a descriptor that is readable once the caller has work.
            idle_s: for how long the caller has no other work.
            is_closing: whether to decline new requests.
            rivals: for how many tenants the caller works itself.
        """
        self._shared.is_closing, self._shared.rivals = is_closing, rivals
        lib.front_turn(self._pointer, interrupt, int(min(idle_s, 1.0) * 1e6))
        self._drain_log()
        returned = []
        while (socket := lib.front_next_returned(self._pointer)) >= 0:
            returned.append(socket)
        return returned

    def state(self, socket: int) -> int:
        """Return the `State` of a lent connection."""
        return lib.front_client_state(self._clients[socket].pointer)

    def moved_bytes(self, socket: int) -> int:
        """Return how many bytes the front has received and sent on a lent connection."""
        return lib.front_client_moved_bytes(self._clients[socket].pointer)

    def rest(self, socket: int) -> Rest:
        """Return what remains to be sent on a connection that is `State.STALLED`."""
        invariant(self.state(socket) == State.STALLED, "only a stalled body has a rest")
        rest: Any = ffi.new("struct front_rest *")
        lib.front_client_rest(self._clients[socket].pointer, rest)
        read = StalledRead(rest.read, _bytes(rest.record), rest.start, rest.stop)
        return Rest(self._grants[rest.grant], read)

    def recall(self, socket: int) -> int:
        """Have a connection returned after its current response; return its `State`."""
        return lib.front_recall(self._clients[socket].pointer)

    def release(self, socket: int, sent_bytes: int) -> tuple[bytes, int]:
        """End a loan; return the unread input, and the final `State`.

        Args:
            sent_bytes: how much of a `rest` was sent.
        """
        client = self._clients.pop(socket)
        unread = _bytes(lib.front_release(client.pointer, sent_bytes))
        state = lib.front_client_state(client.pointer)
        client.tls = None
        if len(self._spare) < SPARE_CLIENTS_MAX:
            self._spare.append(client)
        self._drain_log()
        return unread, state

    def _drain_log(self) -> None:
        shared = self._shared
        if size_bytes := shared.log_bytes:
            shared.log_bytes = 0
            self._log(str(ffi.buffer(shared.log, size_bytes), "ascii"))


def _bytes(text: Any) -> bytes:
    return bytes(ffi.buffer(text.data, text.size))
