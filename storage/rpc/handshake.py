"""The handshake of a connection: two hellos and two proofs, or a refusal with its reason."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NoReturn

from atoll.crypto.cluster_secret import (
    Derived,
)
from atoll.world import Random
from storage.rpc.errors import PeerRefusedError, ProtocolError
from storage.rpc.hello import (
    NONCE_SIZE_BYTES,
    Hello,
    find_difference,
    pack_hello,
    unpack_hello,
)
from storage.rpc.message import HELLO, PROOF, REFUSED, Message
from storage.rpc.trust import ANOTHER_KEY, Trust
from storage.rpc.wire import Wire

HANDSHAKE_BYTES_MAX = 64 * 1024
REASON_CHARACTERS_MAX = 1024


@dataclass(frozen=True, slots=True)
class Identity:
    """What a process presents to other nodes.

    Attributes:
        hello: called for each connection, because rings change.
        key: for proofs; see `hello.handshake_key`.
        check: returns why a side that has proved the key is refused, or an empty string.
    """

    hello: Callable[[], Hello]
    key: bytes | Derived[bytes]
    check: Callable[[Hello], str] | None = None


class Handshake:
    """One side of a handshake. The caller has to set a deadline.

    Args:
        wire: new, with `HANDSHAKE_BYTES_MAX` as its limit.
        random: for the nonce.
        address: the address of the other side, for messages.

    Attributes:
        trust: what the other side has proved.
    """

    def __init__(self, wire: Wire, identity: Identity, random: Random, address: str) -> None:
        self._wire = wire
        self._identity = identity
        key = identity.key
        self._keys: Derived[bytes] = Derived(key, bytes) if isinstance(key, bytes) else key
        self.trust = Trust(self._keys, b"", b"")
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
        self.trust = Trust(self._keys, ours, theirs)
        await self._send(PROOF, self.trust.offer())
        await self._check_proof(self.trust.confirm)
        await self._check_node(hello)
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
        self.trust = Trust(self._keys, theirs, ours)
        proof = await self._check_proof(self.trust.answer)
        await self._check_node(hello)
        self._wire.allow(message_bytes_max)
        await self._send(PROOF, proof)
        return hello

    async def _check(self, theirs: bytes, node_id: str | None) -> Hello:
        hello = unpack_hello(theirs)
        difference = find_difference(self._ours, hello, node_id)
        if difference:
            await self._refuse(difference)
        return hello

    async def _check_node(self, hello: Hello) -> None:
        check = self._identity.check
        reason = "" if check is None else check(hello)
        if reason:
            await self._refuse(reason)

    async def _check_proof(self, verify: Callable[[object], bytes | None]) -> bytes | None:
        message = await self._hear(PROOF)
        try:
            answer = verify(message.head)
        except ConnectionRefusedError:
            await self._refuse(ANOTHER_KEY)
        return answer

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
