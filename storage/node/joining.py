"""How a node joins a cluster: it asks any node, and that one adds its devices to the rings."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import asdict, replace
from functools import partial
from importlib import import_module
from typing import Any, NamedTuple

import msgpack
import trio

from atoll.cluster import Cluster
from atoll.config.settings import DEVICE_CLASSES
from atoll.crypto.node_tls import NodesSettings, newcomer_tls
from atoll.errors import OperatorError
from atoll.feature_record import FeatureRecord
from atoll.features import find_obstacle
from atoll.world import World, wall_s
from atoll.world.tls import TlsContext
from ring import RingInputError
from storage.device.space import DeviceSpace
from storage.model.features import HEALING, JOIN_CLASSES, KEY_ROTATION
from storage.node.change import NodeFacts, find_late
from storage.node.decisions import Decisions
from storage.node.enrollment import fetch_secrets
from storage.node.founding import NewNode, are_new
from storage.node.join_token import LIFETIME_S, LegacyToken, Ticket, issue_ticket
from storage.node.report import Report, facts_of_all, spaces_of
from storage.node.roster import change_roster, check_name
from storage.placement.device_classes import meta_with
from storage.placement.epochs import Epochs
from storage.placement.node_file import NODES_MAX, NodeIdentity, rpc_address
from storage.placement.rings import ACCOUNTS, Rings
from storage.placement.rings_file import RingsFile, Stage
from storage.placement.weights import set_weights, size_weights
from storage.proxy.engine import Engine
from storage.proxy.store import Store
from storage.rpc.connection import Reply
from storage.rpc.errors import BrokenError, CallRefusedError, PeerRefusedError, RpcError
from storage.rpc.handshake import Identity
from storage.rpc.hello import Hello, announced_in, handshake_key, salt_fingerprint
from storage.rpc.peer import Peer
from storage.rpc.settings import RpcSettings

JOIN = "join"
"""The method that adds a node to the cluster.

If the weights of its devices are to follow their size, the data of the call is the msgpack of their
`DeviceSpace`. Older nodes ignore that, and use the weight in the arguments.
"""
REGISTER = "register"
"""The method that enters a new node in the roster, given its address and the name that it desires.

It returns the name that the node got. A compute host needs a unique one before its first start.
"""
JOIN_DEADLINE_S = 60.0
PATIENCE_S = 86400.0
"""How long a join waits for other changes, which take hours on large disks."""
RETRY_S = 2.0
RECONNECTS_MAX = 3
_WAIT = "changing"
"""A refusal with this word makes a node of any version ask again."""


class Welcome(NamedTuple):
    """What a node is told when it has been accepted.

    Attributes:
        number: the node's number.
        devices: numbers of its devices.
        rings: the new rings, which include its devices.
        users: the file of static users.
        features: those that the cluster is known to use.
        can_enroll: whether the node that accepted it speaks `storage.node.enrollment`.
    """

    number: int
    devices: list[int]
    rings: RingsFile
    users: bytes
    features: FeatureRecord
    can_enroll: bool


async def take_in(
    world: World,
    engine: Store,
    epochs: Epochs,
    rings: Rings,
    cluster_id: str,
    node: NewNode,
    space: DeviceSpace | None,
    reports: Mapping[str, Report | None],
) -> tuple[int, list[int], RingsFile]:
    """Add a node's devices to the rings; a node that has some already gets the same answer again.

    Args:
        space: that of its devices, if their weights are to follow their size.
        reports: those of all nodes.

    Raises:
        RingInputError: the rings cannot take them now, or a node runs at that address.
    """
    if reports.get(node.address):
        raise RingInputError(
            f"a node of this cluster runs at {node.address} already; check --data and --address"
        )
    owned = [one for one, device in rings.devices.items() if rpc_address(device) == node.address]
    if owned and not _is_any_needed(rings, set(owned)):  # after a cancelled join
        raise RingInputError(f"the rings are {_WAIT}: the node's former devices are being removed")
    if node.address in rings.file.nodes and (owned or not node.devices):
        if are_new(rings.file, owned):  # they get a vote at once, so that must still be true
            await _check_current(engine, epochs, rings)
        return rings.file.nodes[node.address], sorted(owned), rings.file
    # Loading numpy can take seconds, in which the worker's peers would take it for dead.
    await world.threads.run(import_module, "storage.node.planning")
    from storage.node.planning import NS_PER_HOUR, next_number, plan_change

    addresses = {rpc_address(device) for device in rings.devices.values()}
    number = max(len(addresses), *(one + 1 for one in rings.file.nodes.values()), 0)
    number = rings.file.nodes.get(node.address, number)
    if number >= NODES_MAX:
        raise RingInputError(f"a cluster has at most {NODES_MAX} nodes")
    first = await world.threads.run(next_number, rings)
    devices = list(range(first, first + node.devices))
    place = replace(node, zone=node.zone or number + 1)
    spaces = spaces_of(reports.values()) | dict.fromkeys(devices, space) if space else {}
    weights = (
        size_weights(rings.target[ACCOUNTS].devices, spaces, devices) if space and devices else {}
    )

    def edit(builder: Any) -> None:
        for index, device in enumerate(devices):
            _add(builder, device, place, node.class_of(index))
        set_weights(builder, weights)

    now_hours = world.clock.wall_ns() / NS_PER_HOUR
    extends = may_extend(rings, facts_of_all(reports))
    plan = await world.threads.run(
        partial(
            plan_change,
            rings,
            cluster_id,
            edit,
            now_hours,
            supersedes=extends,
            hasher=engine.hasher,
        )
    )
    file = replace(plan.file, nodes={**rings.file.nodes, node.address: number})
    with epochs.request():
        if (chosen := await Decisions(engine).start_change(rings.file, file)) is None:
            raise RingInputError(f"the rings are {_WAIT}: another change came first")
    return number, devices, chosen


async def _check_current(engine: Store, epochs: Epochs, rings: Rings) -> None:
    with epochs.request():
        if not await Decisions(engine).is_current(rings.file.epoch):
            raise RingInputError(f"the rings are {_WAIT}: this node has not got the newest ones")


def _is_any_needed(rings: Rings, devices: set[int]) -> bool:
    """Return whether one of some devices stays in the rings, or still has partitions."""
    rows = (row for ring in rings.by_name.values() for row in ring.rows)
    return not all(map(devices.isdisjoint, (rings.staying, *rows)))


def may_extend(rings: Rings, nodes: Mapping[str, NodeFacts | None]) -> bool:
    """Return whether a node may join within the running change, instead of waiting for its end.

    That change may be waiting for another new node, which its operator has not started yet.
    """
    if rings.file.stage is not Stage.FILLING:
        return False
    intended = {one.id for one in rings.target[ACCOUNTS].devices if one and one.weight}
    # Each extension lists the earlier newcomers as leaving in the current rings; they have no vote.
    listed = filter(None, rings.by_name[ACCOUNTS].devices)
    current = [one for one in listed if not (one.leaving and one.id in intended)]
    owners = [nodes.get(rpc_address(one)) for one in current]
    return (
        all(one.id in intended for one in current)  # nothing is being drained or repaired
        and all(
            facts and facts.announcement and facts.announcement.has(HEALING) for facts in owners
        )
        and not find_late(rings, rings.placement(), nodes)
    )


async def register(engine: Engine, own: NodeIdentity, address: str, name: str) -> str:
    """Enter a new node in the roster, after this one; return its name.

    Raises:
        OperatorError: the name is invalid.
        StoreError: the store does not answer.
    """
    own_name, name = own.name or os.uname().nodename, check_name(name)
    roster = await change_roster(
        engine, lambda before: before.register(own.address, own_name).register(address, name)
    )
    return roster.names[address]


def _add(builder: Any, device: int, node: NewNode, device_class: str) -> None:
    host, _, port = node.front.rpartition(":")
    rpc_host, _, rpc_port = node.address.rpartition(":")
    builder.add_device(
        region=node.region,
        zone=node.zone,
        node=host,
        port=int(port),
        device=f"d{device}",
        weight=node.weight,
        meta=meta_with(device_class),
        replication_node=rpc_host,
        replication_port=int(rpc_port),
        device_id=device,
    )


def parse_node(value: Any) -> NewNode:
    """Return the node that asks to join.

    Raises:
        CallRefusedError: the request is malformed.
    """
    try:
        node = NewNode(**value)
        if not 0 <= node.devices <= 1024:
            raise ValueError("0 to 1024 devices")
        if len(node.classes) not in (0, node.devices) or {*node.classes} - {"", *DEVICE_CLASSES}:
            raise ValueError("one known class for each device, or none")
        for address in (node.listen, node.address):
            int(address.rpartition(":")[2])
    except (TypeError, ValueError, AttributeError) as error:
        raise CallRefusedError(f"no node: {error}") from error
    return node


def parse_space(data: bytes) -> DeviceSpace | None:
    """Return the space that a joining node reports, if any.

    Raises:
        CallRefusedError: it is malformed.
    """
    if not data:
        return None
    try:
        file_system, total_bytes, free_bytes, *_ = msgpack.unpackb(data)
        return DeviceSpace(str(file_system), max(0, int(total_bytes)), int(free_bytes))
    except (TypeError, ValueError, OverflowError) as error:
        raise CallRefusedError(f"the space of the node is malformed: {error}") from error


async def join_cluster(
    world: World,
    token: Ticket | LegacyToken,
    seed: str,
    node: NewNode,
    tell: Callable[[str], None],
    settings: NodesSettings,
    space: DeviceSpace | None,
    name: str,
) -> tuple[Cluster, NodeIdentity, Welcome]:
    """Like `ask_to_join`, with a token; also return the cluster's current secrets."""
    if isinstance(token, Ticket):
        cluster = await fetch_secrets(world, token, seed)
    else:
        cluster = token.cluster
    tls = newcomer_tls(settings, cluster, world)
    identity, welcome = await ask_to_join(world, cluster, seed, node, tell, tls, space, name)
    if welcome.can_enroll:  # master keys may have been added before this node was a member
        ticket = issue_ticket(cluster, int(wall_s(world.clock)) + LIFETIME_S)
        cluster = await fetch_secrets(world, ticket, seed)
    return cluster, identity, welcome


async def ask_to_join(
    world: World,
    cluster: Cluster,
    seed: str,
    node: NewNode,
    tell: Callable[[str], None],
    tls: TlsContext | None = None,
    space: DeviceSpace | None = None,
    name: str = "",
) -> tuple[NodeIdentity, Welcome]:
    """Ask a node to accept this one into its cluster, and wait while its rings are changing.

    Args:
        name: if given, the node is entered in the roster, with a number if the name is taken.

    Raises:
        OperatorError: it refuses, or cannot be reached.
    """
    node_id = world.random.randbytes(16).hex()
    fingerprint = salt_fingerprint(bytes.fromhex(cluster.hash_salt))
    hello = Hello(cluster.cluster_id, node_id, fingerprint, {})
    identity = Identity(lambda: hello, handshake_key(bytes.fromhex(cluster.token_secret)))
    peer = Peer(world, identity, seed, RpcSettings(), tls=tls)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(peer.run)
        try:
            welcome = await _request(peer, node, msgpack.packb(space) if space else b"", tell)
            if name:
                name = (await _call(peer, REGISTER, (node.address, name))).value
            return NodeIdentity(node_id, welcome.number, node.address, name), welcome
        except RpcError as error:  # raised outside of the nursery, which would make it a group
            failure = error
        finally:
            nursery.cancel_scope.cancel()
    raise OperatorError(_explain(seed, failure)) from failure


async def _request(peer: Peer, node: NewNode, data: bytes, tell: Callable[[str], None]) -> Welcome:
    """Repeat the request while the rings are changing; raises RpcError."""
    reported, request = "", asdict(node)
    hello = await peer.meet(JOIN_DEADLINE_S)
    if obstacle := find_obstacle([JOIN_CLASSES], {peer.address: announced_in(hello)}):
        del request["classes"]
        tell(f"{obstacle} Joining without classes; set them later with: atoll device class")
    deadline = trio.current_time() + PATIENCE_S
    while True:
        try:
            reply = await _call(peer, JOIN, (request,), data)
        except CallRefusedError as error:
            if _WAIT not in str(error) or trio.current_time() > deadline:
                raise
            if reported != str(error):
                reported = str(error)
                tell(f"waiting: {reported}")
            await trio.sleep(RETRY_S)
        else:
            number, devices, users = reply.value
            rings = RingsFile.load(bytes(reply.data))
            can_enroll = announced_in(hello).has(KEY_ROTATION)
            return Welcome(number, devices, rings, users, FeatureRecord(hello.required), can_enroll)


async def _call(peer: Peer, method: str, arguments: tuple[Any, ...], data: bytes = b"") -> Reply:
    """Call an idempotent method, and repeat that if the connection breaks; raises RpcError."""
    for _ in range(RECONNECTS_MAX):
        with suppress(BrokenError):
            return await peer.call(method, arguments, JOIN_DEADLINE_S, data)
        await trio.sleep(RETRY_S)
        await peer.meet(JOIN_DEADLINE_S)
    return await peer.call(method, arguments, JOIN_DEADLINE_S, data)


def _explain(seed: str, error: RpcError) -> str:
    if isinstance(error, PeerRefusedError | CallRefusedError):
        return str(error)
    if "TLS:" in str(error):
        return (
            f"{error}; the token may be another cluster's or from before a rotation of the keys, "
            f"or the settings of [nodes] differ from those of {seed}"
        )
    return f"{seed} does not answer: {error}; atoll up must be running there"
