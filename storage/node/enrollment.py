"""How a machine exchanges a ticket for the cluster's current secrets.

It has no certificate yet, so this is a protocol of its own on the port for nodes:

    request   `MAGIC`, cluster id (16 bytes), the ticket's expiry (u64), a sealed public key
    response  `_GRANTED` and a sealed envelope with the secrets, or `_REFUSED` and the reason

The seals use the ticket's key, and authenticate both sides. The envelope keeps a recorded exchange
closed to whoever finds the token later.
"""

from __future__ import annotations

import json
import struct
from contextlib import aclosing
from dataclasses import asdict
from pathlib import Path
from typing import Protocol, runtime_checkable

import trio

from atoll.cluster import FILE_SIZE_BYTES_MAX, Cluster, parse_cluster, require_cluster
from atoll.crypto.envelope import Recipient, seal_for
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.errors import OperatorError
from atoll.log import get_logger
from atoll.times import format_time
from atoll.world import DiskError, Stream, World, wall_s
from storage.node.join_token import ROTATING, Ticket, issue_ticket

MAGIC = b"ATOLLENR\x01"
"""Neither TLS nor a node's hello starts with its first byte."""
DEADLINE_S = 30.0
_REQUEST = struct.Struct(">9s16sQ60s")
_GRANTED, _REFUSED = b"+", b"-"
_REASON_BYTES_MAX = 256
_CONTEXT = "atoll 2026 enrollment"
_REMEDY = "atoll cluster token shows a new one"

log = get_logger()


@runtime_checkable
class _Peekable(Protocol):
    """A connection that can show its next byte without consuming it."""

    async def peek(self) -> bytes: ...


async def fetch_secrets(world: World, ticket: Ticket, seed: str) -> Cluster:
    """Return the secrets that the node at `seed` has now.

    Raises:
        OperatorError: it refuses, or cannot be reached.
    """
    recipient, sealer = Recipient(world.random), Sealer(ticket.key, _CONTEXT, world.random)
    public_key = sealer.seal(recipient.public_key, MAGIC)
    request = _REQUEST.pack(MAGIC, ticket.cluster_id, ticket.expires_s, public_key)
    try:
        with trio.fail_after(DEADLINE_S):
            async with aclosing(await world.network.connect(seed)) as stream:
                await stream.send(request)
                response = await receive_up_to(stream, FILE_SIZE_BYTES_MAX)
    except (OSError, trio.TooSlowError) as error:
        reason = str(error) or "timed out"
        raise OperatorError(
            f"{seed} does not answer: {reason}; atoll up must be running there"
        ) from error
    if response.startswith(_REFUSED):
        text = response[1:_REASON_BYTES_MAX].decode(errors="replace")
        raise OperatorError(f"{seed} refuses: {''.join(filter(str.isprintable, text))}")
    try:
        return parse_cluster(json.loads(recipient.open(sealer.open(response[1:], request))))
    except UnsealError as error:
        raise OperatorError(f"{seed} did not answer as a node of the token's cluster") from error


async def serve_enrollment(world: World, data: Path, stream: Stream) -> bool:
    """Answer a new connection if it speaks this protocol; return whether it does.

    The caller sets a deadline, handles OSError, and closes the stream.
    """
    if not await starts_with(stream, MAGIC):
        return False
    request = await receive_up_to(stream, _REQUEST.size)
    try:
        response = _GRANTED + _grant(world, require_cluster(world.disk, data), request)
        log.info("a join token was accepted")
    except (OperatorError, DiskError) as error:
        response = _REFUSED + str(error).encode(errors="replace")
        log.warning("a join token was refused", reason=str(error))
    await stream.send(response)
    return True


def _grant(world: World, cluster: Cluster, request: bytes) -> bytes:
    if len(request) != _REQUEST.size or not request.startswith(MAGIC):
        raise OperatorError("the request is malformed, or from a newer release")
    _, cluster_id, expires_s, public_key = _REQUEST.unpack(request)
    if cluster_id.hex() != cluster.cluster_id:
        raise OperatorError("the token is another cluster's")
    if cluster.is_rotating:  # or the old secret would buy the new one
        raise OperatorError(ROTATING)
    if expires_s <= wall_s(world.clock):
        raise OperatorError(f"the token expired at {format_time(expires_s)}; {_REMEDY}")
    sealer = Sealer(issue_ticket(cluster, expires_s).key, _CONTEXT, world.random)
    try:
        envelope = seal_for(sealer.open(public_key, MAGIC), json.dumps(asdict(cluster)).encode())
    except (UnsealError, ValueError) as error:
        raise OperatorError(f"the token is not from the current keys; {_REMEDY}") from error
    return sealer.seal(envelope, request)


async def starts_with(stream: Stream, magic: bytes) -> bool:
    """Return whether a new connection has the first byte of a protocol; consumes nothing."""
    return isinstance(stream, _Peekable) and await stream.peek() == magic[:1]


async def receive_up_to(stream: Stream, size_bytes: int) -> bytes:
    """Return what arrives until there is this much, or the stream ends."""
    data = bytearray()
    while len(data) < size_bytes and (more := await stream.receive()):
        data += more
    return bytes(data)
