"""Makes a data folder a member of the described cluster, before the node starts.

The rings file is the commit point: without it, the next start begins again. Devices are formatted
after it, so an interrupted attempt leaves nothing that would have to be deleted.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

import trio

from atoll.cluster import Cluster, create_cluster, read_cluster, require_cluster
from atoll.config import Config, DeviceSettings, PlacementSettings, ServerSettings
from atoll.control.location import Member, listening_address, write_member
from atoll.crypto.node_tls import NodesSettings
from atoll.errors import OperatorError, RefusedError
from atoll.feature_record import activate_all, extend_record, refuse_newer_record
from atoll.together import together
from atoll.world import DiskError, Listener, Stream, World
from storage.data_folder import StorageFolder
from storage.device.file_system import check_file_system
from storage.device.space import DeviceSpace, measure_new_folder
from storage.formation.decision import (
    Answers,
    Create,
    Join,
    State,
    Status,
    decide,
    default_policies,
    find_conflict,
    find_exclusion,
    find_problems,
)
from storage.formation.disks import Disks
from storage.formation.inquiry import DEADLINE_S, SILENT, answer, ask_all
from storage.formation.member import secret_in
from storage.formation.record import FormationRecord, read_formation, write_formation
from storage.formation.settings import FormationSettings, parse_nodes, short_name
from storage.model.policies import first_policies
from storage.node.founding import (
    NewNode,
    are_new,
    create_rings,
    first_widths,
    format_devices,
    make_folder,
    settle_in,
)
from storage.node.growth import Growth, is_standalone
from storage.node.join_token import read_token
from storage.node.joining import join_cluster
from storage.placement.device_classes import choose_classes
from storage.placement.first_rings import RingPlace
from storage.placement.node_file import NodeIdentity, read_node, rpc_address
from storage.placement.rings import Rings, open_rings, read_rings
from storage.placement.rings_file import FILE_NAME as RINGS_FILE
from storage.placement.weights import size_weights

PAUSE_S: Final = 0.5
REPEAT_S: Final = 60.0
MEMBER_DEADLINE_S: Final = 1.0
CONNECTIONS_MAX: Final = 256
COPIES: Final = 3
USES_TLS: Final = True


class Formation:
    """One start of a listed node.

    Args:
        address: its entry in the list.
        tell: prints a line for the operator.
    """

    def __init__(
        self, world: World, data: Path, config: Config, address: str, tell: Callable[[str], None]
    ) -> None:
        self._world = world
        self._folder = StorageFolder(data)
        self._config = config
        self._address = address
        self._tell = tell
        self._secret = secret_in(config)
        self._nodes = parse_nodes(config[FormationSettings].nodes)
        self._others = [one for one in self._nodes if one != address]
        self._name = short_name(address, self._nodes)
        self._listed = [Path(one) for one in config[FormationSettings].disks]
        self._status = Status(address=address, nodes=self._nodes, state=State.MEMBER)
        self._is_joining = False
        refuse_newer_record(world.disk, data)
        world.disk.make_folder(self._folder.devices)
        self._disks = Disks(world.disk, self._folder, self._listed, tell)

    async def run(self) -> None:
        """Return when the node can start, which may need all other nodes. Safe to interrupt.

        Raises:
            OperatorError: the node's disks or settings do not allow that.
        """
        disk, folder = self._world.disk, self._folder
        if read_node(disk, folder.root).address and RINGS_FILE in disk.entries(folder.rings):
            await self._compare()
        else:
            self._status = self._inspect()
            address = listening_address(self._config, self._address)
            listener = await self._world.network.listen(address)
            async with aclosing(listener), together() as nursery:
                nursery.start_soon(self._serve, listener, nursery)
                await self._become_member()
                nursery.cancel_scope.cancel()
        self._format_devices()

    async def _compare(self) -> None:
        """Warn of nodes that have another description; raise if this one is no member any more."""
        disk, data = self._world.disk, self._folder.root
        rings = read_rings(disk, self._folder.rings)
        own = replace(
            self._status,
            cluster_id=require_cluster(disk, data).cluster_id,
            members=tuple(rings.members),
            epoch=rings.file.epoch,
        )
        answers = await ask_all(self._world, self._secret, self._others, MEMBER_DEADLINE_S)
        others = [one for one in answers.values() if isinstance(one, Status)]
        if reason := find_exclusion(own, others, read_node(disk, data).former_address):
            raise RefusedError(reason)
        for problem in (find_conflict([own, *others]), *find_problems(self._nodes, answers)):
            if problem and SILENT not in problem:
                self._tell(f"warning: {problem}")

    def _inspect(self) -> Status:
        """Return the status of a node that is not a member."""
        world, folder, settings = self._world, self._folder, self._config[DeviceSettings]
        state, clusters = State.EMPTY, {one.cluster_id for one in self._disks.read_devices()}
        nonce = read_formation(world.disk, folder.root).nonce
        if not nonce and (keys := read_cluster(world.disk, folder.root)):
            clusters.add(keys.cluster_id)  # they are not from an interrupted attempt
        if is_standalone(world.disk, folder):
            state = State.STANDALONE
            clusters.add(require_cluster(world.disk, folder.root).cluster_id)
        elif RINGS_FILE in world.disk.entries(folder.rings):
            raise RefusedError(f"{folder.root}: node.json is lost; run: atoll cluster restore-keys")
        elif clusters:
            state = State.JOINING
        if len(clusters) > 1:
            raise RefusedError("this node's disks belong to different stores; check its mounts")
        parents = self._listed or [folder.devices] * (settings.count or 1)
        for parent in dict.fromkeys(parents):  # or the rings would wait for an impossible device
            check_file_system(world.disk, parent)
        classes = choose_classes(settings.classes, parents)
        spaces = [measure_new_folder(world, parent) for parent in parents]
        nonce = nonce or world.random.randbytes(16).hex()
        if state is State.EMPTY:
            write_formation(world.disk, folder.root, FormationRecord(nonce))
        return replace(
            self._status,
            state=state,
            cluster_id=min(clusters, default=""),
            nonce=nonce,
            listen=self._config[ServerSettings].listen,
            devices=tuple((one, *space[:2]) for one, space in zip(classes, spaces, strict=True)),
        )

    async def _serve(self, listener: Listener, nursery: trio.Nursery) -> None:
        slots = trio.Semaphore(CONNECTIONS_MAX)

        def describe() -> Status:
            return replace(self._status, state=State.JOINING) if self._is_joining else self._status

        async def serve(stream: Stream) -> None:
            async with aclosing(stream):
                with suppress(OSError), trio.move_on_after(DEADLINE_S):
                    await answer(self._world, self._secret, describe, stream)
            slots.release()

        while True:
            await slots.acquire()
            nursery.start_soon(serve, await listener.accept())

    async def _become_member(self) -> None:
        answers: Answers = {}
        shown_at: dict[str, float] = {}
        while True:
            previous, answers = answers, await ask_all(self._world, self._secret, self._others)
            step = decide(self._status, answers, previous)
            if isinstance(step, Create):
                self._is_joining = True
                if self._status.state is State.STANDALONE:
                    return self._grow()
                return self._create(step.nodes)
            reasons = await self._join(step.members) if isinstance(step, Join) else step.reasons
            if self._is_joining:
                return None
            shown_at = {reason: shown_at.get(reason, -math.inf) for reason in reasons}
            for reason in reasons:
                if trio.current_time() - shown_at[reason] > REPEAT_S:
                    shown_at[reason] = trio.current_time()
                    self._tell(f"waiting: {reason}")
            await trio.sleep(PAUSE_S)

    def _create(self, nodes: Sequence[Status]) -> None:
        """Create the cluster with the devices of all nodes, so that no write has fewer copies."""
        world, data, settings = self._world, self._folder.root, self._config[PlacementSettings]
        texts = settings.policies or default_policies([len(one.devices) for one in nodes])
        policies, places = first_policies(texts), _places(nodes)
        widths = first_widths(policies, [one.device_class for one in places])
        cluster = replace(create_cluster(world), uses_tls=USES_TLS)
        identity = NodeIdentity(world.random.randbytes(16).hex(), 0, self._address, self._name)
        self._record_roles({one.address: one.nonce for one in nodes})
        make_folder(world, self._folder, self._config, cluster, identity)
        activate_all(world.disk, data)
        create_rings(world, self._folder, cluster, policies, widths, places)
        self._tell(f"created a cluster of {', '.join(self._nodes)}")

    def _grow(self) -> None:
        growth = Growth(
            node=_new_node(self._status),
            name=self._name,
            copies=COPIES,
            is_host=True,
            uses_tls=USES_TLS,
            saves_listen=False,
        )
        growth.convert(self._world.disk, self._folder)
        self._tell("this store is now the first node of the cluster, with all its data")

    async def _join(self, members: Sequence[Status]) -> Sequence[str]:
        """Join through a random member; return why that failed, if it did."""
        world, folder, config = self._world, self._folder, self._config
        member, node = members[world.random.randrange(len(members))], _new_node(self._status)
        sizes = {file_system: size_bytes for _, file_system, size_bytes in self._status.devices}
        space = DeviceSpace(min(sizes), sum(sizes.values()), 0)
        if self._status.state is State.JOINING:  # it gets its devices back, but no new ones
            node = replace(node, devices=0, classes=())
        self._is_joining, token = True, read_token(member.token)
        try:
            cluster, identity, welcome = await join_cluster(
                world, token, member.address, node, self._tell, config[NodesSettings], space, ""
            )
        except OperatorError as error:
            self._is_joining = False
            return [f"cannot join through {member.address}: {error}"]
        devices = open_rings(welcome.rings, "the cluster's rings").devices
        for number in (one.number for one in self._disks.read_devices()):
            if number in devices and number not in welcome.devices:
                owner = rpc_address(devices[number])
                raise RefusedError(f"{folder.device(number).resolve()} is a disk of {owner}")
        founders = set.intersection(*(set(one.founders.items()) for one in members))
        self._record_roles(dict(sorted(founders)))
        identity = replace(identity, name=self._name)
        settle_in(world, folder, config, cluster, identity, welcome.rings, welcome.users, [])
        extend_record(world.disk, folder.root, welcome.features)
        self._tell(f"joined the cluster through {member.address}")
        return []

    def _record_roles(self, founders: dict[str, str]) -> None:
        disk, data = self._world.disk, self._folder.root
        write_formation(disk, data, FormationRecord(self._status.nonce, founders))
        write_member(disk, data, Member(self._name))

    def _format_devices(self) -> None:
        """Create missing devices. One that may have had data has no vote until it is filled."""
        disk, data = self._world.disk, self._folder.root
        record, identity = read_formation(disk, data), read_node(disk, data)
        if not (record.nonce or self._listed):
            return
        rings, cluster = read_rings(disk, self._folder.rings), require_cluster(disk, data)
        numbers = [number for number, one in rings.devices.items() if identity.owns(one)]
        is_new = bool(record.nonce) and (
            record.founders.get(self._address) == record.nonce or are_new(rings.file, numbers)
        )
        for number in sorted(numbers):
            try:
                self._format(cluster, rings, number, is_new=is_new)
            except (RefusedError, DiskError, OSError) as error:
                if record.nonce:
                    raise
                self._tell(f"warning: cannot replace device {number}: {error}")
        if record.nonce:
            write_formation(disk, data, replace(record, nonce=""))

    def _format(self, cluster: Cluster, rings: Rings, number: int, *, is_new: bool) -> None:
        if not self._disks.place(number):
            return
        if not is_new:
            if _has_only_copies(rings, number):
                self._tell(
                    f"warning: device {number} is empty, and had the only copy of some data; mount "
                    f"its disk, or give that data up with: atoll device replace {number}"
                )
                return
            self._tell(f"device {number} is empty, and will be filled from the other copies")
        format_devices(self._world, self._folder, self._config, cluster, [number], is_filled=is_new)


def _has_only_copies(rings: Rings, number: int) -> bool:
    """Return whether some partition has no other voter, apart from those still being filled."""
    placement = rings.placement()
    tables = zip(placement.voters_of_all(), placement.arrivals_of_all(), strict=True)
    groups = {group for voters, arrivals in tables for group in zip(voters, arrivals, strict=True)}
    return any(set(voters).difference(arrivals) == {number} for voters, arrivals in groups)


def _new_node(status: Status) -> NewNode:
    classes = tuple(device_class for device_class, *_ in status.devices)
    return NewNode(
        address=status.address, listen=status.listen, devices=len(classes), classes=classes
    )


def _places(nodes: Sequence[Status]) -> list[RingPlace]:
    """Return the devices of a new cluster, with a zone for each node."""
    places: list[RingPlace] = []
    spaces = {}
    for zone, node in enumerate(nodes, start=1):
        front = _new_node(node).front
        for device_class, file_system, size_bytes in node.devices:
            spaces[len(places)] = DeviceSpace(file_system, size_bytes, 0)
            places.append(RingPlace(len(places), zone, front, node.address, device_class))
    weights = size_weights((), spaces, spaces.keys())
    return [one._replace(weight=weights[one.number]) for one in places]
