"""The handshake of a connection: an agent names itself, and both sides prove who they are.

agent  ["hello", 1, role, host, nonce]
hub    ["hello", 1, nonce, proof]     or ["refused", reason]
agent  ["proof", proof]
hub    ["welcome"]                    or ["refused", reason]

The agent's nonce ends with the id of its key, because a hub accepts two during a rotation.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NoReturn

from atoll.bus.credentials import Credential, is_proven
from atoll.bus.wire import Wire
from atoll.world import Random

VERSION = 1
HANDSHAKE_S = 10.0
HELLO_BYTES_MAX = 4096
_NONCE_SIZE_BYTES = 32
_AGENT, _HUB = "agent", "hub"


class HandshakeError(ConnectionError):
    """One side could not prove its identity to the other."""


async def greet(wire: Wire, credential: Credential, random: Random) -> None:
    """Do the agent's part of the handshake.

    Raises:
        HandshakeError: one side refuses the other.
        ConnectionError: the other side is gone, or is not a bus.
    """
    nonce = random.randbytes(_NONCE_SIZE_BYTES).hex() + credential.key_id
    await send_step(wire, "hello", VERSION, credential.role, credential.host, nonce)
    match await receive_step(wire):
        case ["hello", int(), str(theirs), proof]:
            pass
        case _:
            raise ConnectionAbortedError("there is no bus")
    if not is_proven(proof, credential.prove(_HUB, nonce, theirs)):
        raise HandshakeError("the bus has another secret than this credential")
    await send_step(wire, "proof", credential.prove(_AGENT, nonce, theirs))
    if await receive_step(wire) != ["welcome"]:
        raise ConnectionAbortedError("there is no bus")


async def authenticate(
    wire: Wire, find: Callable[[str, str], Sequence[Credential]], random: Random
) -> Credential:
    """Do the hub's part of the handshake, except for `welcome`; return the agent's credential.

    Args:
        wire: a new connection.
        find: returns the valid credentials of a role on a host, or raises a `HandshakeError`.
        random: for the nonce.

    Raises:
        HandshakeError: the other side is not an agent.
        ConnectionError: the other side is gone.
    """
    nonce = random.randbytes(_NONCE_SIZE_BYTES).hex()
    match await receive_step(wire):
        case ["hello", int(version), str(role), str(host), str(theirs)]:
            pass
        case _:
            raise ConnectionAbortedError("it does not speak to a bus")
    if version != VERSION:
        await _refuse(wire, f"it speaks version {version} of the bus, it should be {VERSION}")
    try:
        valid = find(role, host)
    except HandshakeError as error:
        await _refuse(wire, str(error))
    credential = next((one for one in valid if theirs.endswith(one.key_id)), valid[0])
    await send_step(wire, "hello", VERSION, nonce, credential.prove(_HUB, theirs, nonce))
    wanted = credential.prove(_AGENT, theirs, nonce)
    match await receive_step(wire):
        case ["proof", proof] if is_proven(proof, wanted):
            pass
        case _:
            await _refuse(wire, f"it does not have the key of the {role} agent on {host}")
    return credential


async def welcome(wire: Wire) -> None:
    """End the handshake. The other side sends nothing before that."""
    await send_step(wire, "welcome")


async def _refuse(wire: Wire, reason: str) -> NoReturn:
    await send_step(wire, "refused", reason)
    raise HandshakeError(reason)


async def receive_step(wire: Wire) -> Any:
    """Return the only message that the other side may have sent; raises ConnectionError."""
    messages: list[tuple[int, Any]] = []
    while not messages:
        messages = await wire.receive()
    (_, message), *more = messages
    if more:
        raise ConnectionAbortedError("it does not wait for answers")
    match message:
        case ["refused", str(reason)]:
            raise HandshakeError(reason)
    return message


async def send_step(wire: Wire, *message: Any) -> None:
    """Send one message of a handshake."""
    wire.post(*message)
    await wire.flush()
