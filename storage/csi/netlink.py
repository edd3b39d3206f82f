"""Commands to the kernel's NBD client, as <linux/nbd-netlink.h> and <linux/genetlink.h> define."""

from __future__ import annotations

import os
import socket
import struct
from contextlib import nullcontext
from enum import IntEnum
from typing import Final

import trio

DEADLINE_S: Final = 600.0
_CONNECT, _RECONFIGURE = 1, 3
DISCONNECT_ON_CLOSE: Final = 2
_NETLINK_GENERIC = _CONTROLLER = 16
_GET_FAMILY, _FAMILY_ID, _FAMILY_NAME = 3, 1, 2
_REQUEST_WITH_ACK, _ACK, _NESTED = 5, 2, 0x8000
_INDEX, _SOCKETS, _BACKEND, _SOCKET_ITEM, _SOCKET_FD = 1, 7, 10, 1, 1
_HEADER: Final = struct.Struct("=IHH8x")  # length, type, flags
_COMMAND: Final = struct.Struct("=BB2x")  # command, version
_ATTRIBUTE: Final = struct.Struct("=HH")  # length, type


class Setting(IntEnum):
    """The attributes that are numbers of 64 bits."""

    SIZE_BYTES = 2
    BLOCK_SIZE_BYTES = 3
    TIMEOUT = 4
    SERVER_FLAGS = 5
    CLIENT_FLAGS = 6
    DEAD_CONN_TIMEOUT = 8


async def family() -> int:
    """Return the id of NBD's commands; raises FileNotFoundError if the kernel has none."""
    reply = await _request(_CONTROLLER, _GET_FAMILY, _attribute(_FAMILY_NAME, b"nbd\0"))
    while True:
        length, kind = _ATTRIBUTE.unpack_from(reply)
        if kind == _FAMILY_ID:
            return int(struct.unpack_from("=H", reply, _ATTRIBUTE.size)[0])
        reply = reply[length + -length % 4 :]


async def configure(
    index: int | None, backend: str, settings: dict[Setting, int], descriptor: int | None = None
) -> None:
    """Change a device, or without an index, allocate one. On cancel: that may still happen.

    Args:
        backend: identifies the device. The kernel refuses to change one that has another.
        descriptor: a socket for its requests. It is ignored unless the previous one has failed.

    Raises:
        OSError: the kernel refuses, and says why in its log.
    """
    family_id = await family()
    parts = [_attribute(kind, struct.pack("=Q", value)) for kind, value in settings.items()]
    parts.append(_attribute(_BACKEND, backend.encode() + b"\0"))
    if index is not None:
        parts.append(_attribute(_INDEX, struct.pack("=I", index)))
    if descriptor is not None:
        # After a timeout, the caller's number could belong to the socket of another volume.
        descriptor = os.dup(descriptor)
        item = _attribute(_SOCKET_FD, struct.pack("=I", descriptor))
        parts.append(_attribute(_SOCKETS | _NESTED, _attribute(_SOCKET_ITEM | _NESTED, item)))
    command = _CONNECT if index is None else _RECONFIGURE
    await _request(family_id, command, b"".join(parts), descriptor)


def _attribute(kind: int, data: bytes) -> bytes:
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(data), kind) + data + bytes(-len(data) % 4)


async def _request(
    family_id: int, command: int, attributes: bytes, descriptor: int | None = None
) -> bytes:
    """Return the attributes of a command's reply. The descriptor is closed afterwards."""

    def exchange() -> bytes:
        body = _COMMAND.pack(command, 1) + attributes
        with (
            nullcontext() if descriptor is None else socket.socket(fileno=descriptor),
            socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_GENERIC) as sock,
        ):
            sock.send(_HEADER.pack(_HEADER.size + len(body), family_id, _REQUEST_WITH_ACK) + body)
            reply = sock.recv(2**16)
        is_ack = _HEADER.unpack_from(reply)[1] == _ACK
        if is_ack and (number := -struct.unpack_from("=i", reply, _HEADER.size)[0]):
            raise OSError(number, f"the kernel's NBD client failed: {os.strerror(number)}")
        return reply[_HEADER.size + _COMMAND.size :]

    # In a thread, because the kernel may wait for I/O that this process has to serve.
    with trio.move_on_after(DEADLINE_S):
        return await trio.to_thread.run_sync(exchange, abandon_on_cancel=True)
    raise TimeoutError(f"the kernel's NBD client did not respond within {DEADLINE_S:g} s")
