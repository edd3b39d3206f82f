"""How nodes that share only a secret ask each other for their status, on the port for nodes.

    request   `MAGIC`, and a sealed public key
    response  `_GRANTED` and a sealed envelope with the msgpack of a `Status`, or one of `_REFUSALS`

As in `storage.node.enrollment`, the seals authenticate both sides, and the envelope keeps a
recorded exchange closed to whoever learns the secret later.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable
from contextlib import aclosing
from dataclasses import asdict, fields
from functools import lru_cache
from typing import Final

import msgpack
import trio

from atoll.crypto.envelope import Recipient, seal_for
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.world import Stream, World
from storage.formation.decision import Answers, State, Status
from storage.node.enrollment import receive_up_to, starts_with

MAGIC: Final = b"FORMATION\x01"
"""No other protocol on the port starts with its first byte."""
DEADLINE_S: Final = 5.0
SILENT: Final = "does not answer"
_REQUEST_BYTES: Final = len(MAGIC) + 60
_RESPONSE_BYTES_MAX: Final = 1024 * 1024
_CONTEXT: Final = "atoll 2027 formation"
_GRANTED, _NO_LIST, _OTHER_SECRET, _OTHER_VERSION = b"+", b"L", b"S", b"V"
_REFUSALS: Final = {
    _NO_LIST: "runs without a list of nodes; restart it with the list",
    _OTHER_SECRET: "has another secret; all nodes need the same ATOLL_CLUSTER_SECRET or, without "
    "that, the same root password",
    _OTHER_VERSION: "runs a release that does not understand this one; upgrade it",
}


@lru_cache(maxsize=4)
def _derive_key(secret: str) -> bytes:
    """Return the key for a secret, which may be a password; scrypt makes guesses expensive."""
    password = secret.encode(errors="surrogateescape")
    return hashlib.scrypt(password, salt=_CONTEXT.encode(), n=2**14, r=8, p=1, dklen=32)


async def _sealer(world: World, secret: str) -> Sealer:
    return Sealer(await world.threads.run(_derive_key, secret), _CONTEXT, world.random)


async def ask_all(
    world: World, secret: str, addresses: Iterable[str], deadline_s: float = DEADLINE_S
) -> Answers:
    """Ask several nodes at once."""
    answers: dict[str, Status | str] = dict.fromkeys(addresses, f"{SILENT}: timed out")
    sealer = await _sealer(world, secret)

    async def ask(address: str) -> None:
        try:
            answers[address] = await _ask(world, sealer, address)
        except OSError as error:
            answers[address] = f"{SILENT}: {error}"

    with trio.move_on_after(deadline_s):
        async with trio.open_nursery() as nursery:
            for address in answers:
                nursery.start_soon(ask, address)
    return answers


async def _ask(world: World, sealer: Sealer, address: str) -> Status | str:
    recipient = Recipient(world.random)
    request = MAGIC + sealer.seal(recipient.public_key, MAGIC)
    async with aclosing(await world.network.connect(address)) as stream:
        await stream.send(request)
        response = await receive_up_to(stream, _RESPONSE_BYTES_MAX)
    try:
        values = msgpack.unpackb(recipient.open(sealer.open(response[1:], request)), use_list=False)
    except UnsealError:
        return _REFUSALS.get(response, f"{SILENT} as a node of Atoll 0.5 or later")
    known = {one.name: values[one.name] for one in fields(Status)}  # a later release may add some
    status = Status(**known | {"state": State(values["state"])})
    return status if status.address == address else f"leads to another node, {status.address}"


async def answer(world: World, secret: str, describe: Callable[[], Status], stream: Stream) -> bool:
    """Answer a new connection if it speaks this protocol; return whether it does.

    The caller sets a deadline, handles OSError, and closes the stream.

    Args:
        secret: empty if this node has no list.
    """
    if not await starts_with(stream, MAGIC):
        return False
    request = await receive_up_to(stream, _REQUEST_BYTES)
    if not secret or not request.startswith(MAGIC):
        await stream.send(_OTHER_VERSION if secret else _NO_LIST)
        return True
    sealer = await _sealer(world, secret)
    try:
        public_key = sealer.open(request[len(MAGIC) :], MAGIC)
        envelope = seal_for(public_key, msgpack.packb(asdict(describe())))
    except (UnsealError, ValueError):
        await stream.send(_OTHER_SECRET)
    else:
        await stream.send(_GRANTED + sealer.seal(envelope, request))
    return True
