"""The handshake of a connection: two hellos and two proofs, or a refusal with its reason."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NoReturn

from atoll.world import Random
from storage.rpc.errors import PeerRefusedError, ProtocolError
from storage.rpc.hello import (
    CALLER,
    NONCE_SIZE_BYTES,
    SERVER,
    Hello,
    find_difference,
    is_proven,
    pack_hello,
    prove,
    unpack_hello,
)
from storage.rpc.message import HELLO, PROOF, REFUSED, Message
from storage.rpc.wire import Wire

HANDSHAKE_BYTES_MAX = 64 * 1024
REASON_CHARACTERS_MAX = 1024
ANOTHER_KEY = "it has another cluster key"


@dataclass(frozen=True, slots=True)
class Identity:
    """What a process presents to other nodes.

    Attributes:
        hello: called for each connection, because rings change.
        key: for proofs; see `hello.handshake_key`.
    """

    hello: Callable[[], Hello]
    key: bytes


class Handshake:
    """One side of a handshake. The caller has to set a deadline.

    Args:
        wire: new, with `HANDSHAKE_BYTES_MAX` as its limit.
        random: for the nonce.
        address: the address of the other side, for messages.
    """

    def __init__(self, wire: Wire, identity: Identity, random: Random, address: str) -> None:
        self._wire = wire
        self._key = identity.key
        nonce = random.randbytes(NONCE_SIZE_BYTES)
        self._ours = identity.hello()._replace(nonce=nonce)
        self._address = address

    async def call(self, node_id: str | None, message_bytes_max: int) -> Hello:
        """Do the caller's part; return the server's hello.

        Args:
            node_id: the id that the server must have, if any.
            message_bytes_max: the limit after the handshake.

        Raises:
            PeerRefusedError: one side refused the other.
            ProtocolError: the other side is no node.
            ConnectionError: the connection broke.
        """
        ours = pack_hello(self._ours)
        await self._send(HELLO, data=ours)
        theirs = bytes((await self._hear(HELLO)).data)
        hello = await self._check(theirs, node_id)
        await self._send(PROOF, prove(self._key, CALLER, ours, theirs))
        await self._check_proof(prove(self._key, SERVER, ours, theirs))
        self._wire.allow(message_bytes_max)
        return hello

    async def serve(self, message_bytes_max: int) -> Hello:
        """Do the server's part; return the caller's hello.

        Raises:
            PeerRefusedError: one side refused the other.
            ProtocolError: the other side is no node.
            ConnectionError: the connection broke.
        """
        ours = pack_hello(self._ours)
        theirs = bytes((await self._hear(HELLO)).data)
        hello = await self._check(theirs, None)
        await self._send(HELLO, data=ours)
        await self._check_proof(prove(self._key, CALLER, theirs, ours))
        self._wire.allow(message_bytes_max)
        await self._send(PROOF, prove(self._key, SERVER, theirs, ours))
        return hello

    async def _check(self, theirs: bytes, node_id: str | None) -> Hello:
        hello = unpack_hello(theirs)
        difference = find_difference(self._ours, hello, node_id)
        if difference:
            await self._refuse(difference)
        return hello

    async def _check_proof(self, wanted: bytes) -> None:
        if not is_proven((await self._hear(PROOF)).head, wanted):
            await self._refuse(ANOTHER_KEY)

    async def _hear(self, kind: int) -> Message:
        message = await self._wire.next()
        if message.kind == REFUSED:
            reason = str(message.head)[:REASON_CHARACTERS_MAX]
            raise PeerRefusedError(self._address, reason, by_peer=True)
        if message.kind != kind:
            raise ProtocolError(f"a message of kind {message.kind} within the handshake")
        return message

    async def _refuse(self, reason: str) -> NoReturn:
        try:
            await self._send(REFUSED, reason)
        except ConnectionError:
            pass  # the other side does not get the reason, but we know it
        raise PeerRefusedError(self._address, reason, by_peer=False)

    async def _send(self, kind: int, head: Any = None, data: bytes = b"") -> None:
        self._wire.post(kind, 0, head, data)
        await self._wire.flush()
