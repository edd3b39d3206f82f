"""The channel between the supervisor and a role process: a socket pair that carries JSON objects.

Each packet is one object. The supervisor sends ``{"enter": code}`` when the role may enter its
``main``, with the exit code of its previous process; ``{"stop": seconds}`` with the deadline to
finish; and ``{"reload": {…}}`` with the current log files, open. The role sends ``{"status": {…}}``
every second, ``{"ready": true}``, ``{"refused": reason}``, and ``{"reloaded": […]}`` with the files
that it could not read again. A status has ``"active": true`` after activity, and the supervisor
sends ``{"idle": boolean}`` when the node's state changes; see `atoll.ticking`.

When the channel ends, the other side is gone. That is how a role notices the death of its
supervisor, whatever the cause.
"""

from __future__ import annotations

import array
import json
import socket
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import trio

from atoll.world.unix_address import unix_address

BLOCKING_S_MAX = 2.0
MESSAGE_SIZE_BYTES_MAX = 64 * 1024
DESCRIPTORS = "descriptors"
"""The key under which a received message lists the descriptors that came with it."""
_RIGHTS_SIZE_BYTES = socket.CMSG_SPACE(2 * array.array("i").itemsize)

Message = dict[str, Any]


def encode_message(message: Mapping[str, object]) -> bytes:
    """Return the encoded form of a message.

    Raises:
        ValueError: it is longer than a packet may be, or not JSON.
    """
    data = json.dumps(message, default=str).encode()
    if len(data) > MESSAGE_SIZE_BYTES_MAX:
        raise ValueError(f"a message of {len(data)} bytes; at most {MESSAGE_SIZE_BYTES_MAX}")
    return data


class Channel:
    """One end of a channel. Messages keep their boundaries and their order."""

    def __init__(self, sock: socket.socket) -> None:
        """Take over a socket made by `pair`."""
        self._sock = trio.socket.from_stdlib_socket(sock)

    async def send(self, message: Mapping[str, object], descriptors: Sequence[int] = ()) -> None:
        """Send a message. On cancel: it was sent completely or not at all.

        It is no error here if the other side is gone; `receive` reports that.

        Raises:
            ValueError: the message is longer than a packet may be.
        """
        rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", descriptors))
        try:
            await self._sock.sendmsg([encode_message(message)], [rights] if descriptors else [])
        except (BrokenPipeError, ConnectionResetError):
            return

    async def receive(self, *, takes_descriptors: bool = False) -> Message | None:
        """Return the next message, or None when the other side is gone.

        On cancel: nothing was lost.
        """
        rights_size = _RIGHTS_SIZE_BYTES if takes_descriptors else 0
        try:
            data, rights, _, _ = await self._sock.recvmsg(MESSAGE_SIZE_BYTES_MAX, rights_size)
        except ConnectionResetError:
            return None
        if not data:
            return None
        message: Message = json.loads(data)
        if rights:
            message[DESCRIPTORS] = list(array.array("i", rights[0][2]))
        return message

    def close(self) -> None:
        """Close this end."""
        self._sock.close()


def ask_blocking(path: Path, question: str) -> Message:
    """Ask a supervisor's public socket from synchronous code; raises OSError or ValueError."""
    with socket.socket(socket.AF_UNIX) as sock, unix_address(path) as address:
        sock.settimeout(BLOCKING_S_MAX)
        sock.connect(address)
        sock.sendall(question.encode() + b"\n")
        with sock.makefile("rb") as stream:
            answer: Message = json.loads(stream.readline(MESSAGE_SIZE_BYTES_MAX))
    return answer


def pair() -> tuple[socket.socket, socket.socket]:
    """Return two connected sockets that preserve message boundaries."""
    return socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
