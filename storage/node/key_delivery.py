"""Changes the secrets in `cluster.json` on all nodes.

Whoever has stolen the cluster's secret can call any node. So no call returns a secret: a command
connects to the members' addresses, and sends each an envelope. Nothing is stored on devices.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping
from functools import cache, partial
from pathlib import Path
from typing import Any

import trio

from atoll.cluster import Cluster, update_cluster
from atoll.crypto.envelope import Recipient, seal_for
from atoll.crypto.master_secrets import activate_secret, add_secret, retire_secrets, revoke_keys
from atoll.crypto.node_tls import renew_certificate
from atoll.crypto.sealer import UnsealError
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.log import get_logger
from atoll.supervisor.answer import ask
from atoll.supervisor.lock import holder
from atoll.ticking import note_activity
from atoll.world import DiskError, World
from storage.node.rotation_steps import take_step
from storage.node.running import Running
from storage.node.signing_key import SigningKey, signer_of
from storage.rpc.connection import Reply
from storage.rpc.errors import CallRefusedError, RpcError
from storage.rpc.peer import Peer
from storage.rpc.server import Handler
from storage.rpc.session import Session

RECIPIENT = "keys.recipient"
"""The method that returns the public key of the process that answers, signed by its node."""
DELIVER = "keys.deliver"
"""The method that applies an edit. Its data is an envelope with the JSON of kind and value."""
DEADLINE_S = 60.0
ROTATION = "rotation"
EDITS: Mapping[str, Callable[[Cluster, Any], Cluster]] = {
    ROTATION: take_step,
    "add-master-secret": add_secret,
    "activate-master-secret": activate_secret,
    "revoke-master-keys": revoke_keys,
    "retire-master-secrets": retire_secrets,
}
"""By kind. Each is idempotent, and raises OperatorError to refuse."""

log = get_logger()


async def deliver(
    running: Running, kind: str, value: object, addresses: Collection[str] | None = None
) -> dict[str, str]:
    """Apply an edit on this node, and then on the others. On cancel: some may have applied it.

    Args:
        addresses: of the other nodes; by default all.

    Returns:
        The nodes that did not confirm, by address, each with the reason.

    Raises:
        OperatorError: this node refuses.
    """
    await install_here(running, lambda cluster: EDITS[kind](cluster, value))
    return await send_edit(running, kind, value, addresses)


async def install_here(running: Running, edit: Callable[[Cluster], Cluster]) -> None:
    """Do the first half of `deliver`."""
    primary = primary_folder(running.data)
    cluster = await install(running.world, primary, edit)
    if primary != running.data:
        await install(running.world, running.data, lambda _: cluster)


async def send_edit(
    running: Running,
    kind: str,
    value: object,
    addresses: Collection[str] | None,
    fingerprints: Mapping[str, str] | None = None,
) -> dict[str, str]:
    """Do the second half of `deliver`; with `fingerprints`, only to these signing keys."""
    message, failures = json.dumps([kind, value]).encode(), dict[str, str]()

    async def send(address: str) -> None:
        try:
            public_key, fingerprint = await identify(running, address)
            if fingerprints is not None and fingerprint != fingerprints[address]:
                raise OperatorError(f"its fingerprint has changed to {fingerprint}")
            peer = _peer(running, address)
            await peer.call(DELIVER, (), DEADLINE_S, seal_for(public_key, message))
        except (OperatorError, RpcError) as error:
            failures[address] = str(error)

    async with trio.open_nursery() as nursery:
        for address in other_members(running) if addresses is None else addresses:
            nursery.start_soon(send, address)
    return failures


async def identify(running: Running, address: str) -> tuple[bytes, str]:
    """Return a node's public key for envelopes, and its fingerprint; raises OperatorError."""
    try:
        public_key, signature = (
            await _peer(running, address).call(RECIPIENT, (), DEADLINE_S)
        ).value
        return public_key, signer_of(public_key, signature)
    except (RpcError, ValueError, TypeError) as error:
        raise OperatorError(str(error)) from error


def _peer(running: Running, address: str) -> Peer:
    if address not in running.node.peers.known:
        raise OperatorError("it is not a member")
    return running.node.peers.known[address].peer


def primary_folder(data: Path) -> Path:
    """Return a node's folder, or the one from which nodes on one machine copy their secrets."""
    return data.parent if DataFolder(data.parent).nodes.exists() else data


def other_members(running: Running) -> set[str]:
    """Return the addresses of all other nodes."""
    own = running.node.identity.address
    return set(running.node.follower.rings.members) - {own} if own else set()


async def install(world: World, data: Path, edit: Callable[[Cluster], Cluster]) -> Cluster:
    """Edit a node's secrets, and update the files that are derived from them; safe to repeat.

    Raises:
        OperatorError: the edit is refused, or a file cannot be written.
    """
    folder = DataFolder(data)
    try:
        cluster = await world.threads.run(update_cluster, world.disk, data, edit)
        if folder.node_certificate.exists():
            await world.threads.run(renew_certificate, data, world)
        if holder(folder.lock) is None:
            return cluster
        with trio.fail_after(DEADLINE_S):  # it rewrites the credentials of agents and clients
            answer = await ask(world.network, folder.socket, "plan")
    except (DiskError, OSError, trio.TooSlowError) as error:
        reason = str(error) or "the supervisor does not answer"
        raise OperatorError(f"{data}: cannot install the keys: {reason}") from error
    if "refused" in answer:
        raise OperatorError(f"{data}: cannot install the keys: {answer['refused']}")
    return cluster


async def _apply(world: World, data: Path, message: bytes) -> None:
    kind, value = json.loads(message)
    await install(world, data, lambda cluster: EDITS[kind](cluster, value))
    log.info("the cluster's keys were updated", kind=kind)


def delivery_handlers(world: World, data: Path) -> dict[str, Handler]:
    """Return the handlers with which a node receives edits."""
    recipient = cache(partial(Recipient, world.random))

    async def introduce(*_: object) -> Reply:
        try:
            key = await world.threads.run(SigningKey, world, data)
        except OperatorError as error:
            raise CallRefusedError(str(error)) from error
        return Reply((recipient().public_key, key.sign(recipient().public_key)))

    async def receive(session: Session, _: tuple[Any, ...], envelope: bytes | memoryview) -> Reply:
        note_activity()
        try:
            session.trust.check()
            await _apply(world, data, recipient().open(bytes(envelope)))
        except (OperatorError, UnsealError, ConnectionError) as error:
            raise CallRefusedError(str(error)) from error
        except (ValueError, KeyError, TypeError) as error:
            raise CallRefusedError("the edit of the keys is malformed or unknown") from error
        return Reply()

    return {RECIPIENT: Handler(introduce), DELIVER: Handler(receive)}
