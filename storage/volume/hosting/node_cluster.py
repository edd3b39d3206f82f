"""The cluster of a real node. Open segments lie on the devices of the first storage policy."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Any

import trio
from typing_extensions import Buffer

from atoll.world import World
from atoll.world.moment import moment
from native.connection import NativeStream
from ring import Device, Ring
from storage.model.index import IndexFailedError
from storage.model.reserved import VOLUME_SEGMENTS, VOLUMES
from storage.model.trash import read_totals
from storage.node.node import Node
from storage.placement.node_file import rpc_address
from storage.placement.rings_file import Stage
from storage.rpc.connection import Reply
from storage.volume.cluster import LOST_NODE, NO_DEVICE, Lender, Memory, Method, Objects, Site
from storage.volume.errors import DamagedError, UnreachableError
from storage.volume.hosting.links import Links
from storage.volume.hosting.memory import TmpfsMemory
from storage.volume.hosting.objects import ALONE, StoreLender, StoreObjects, locate_payload


class NodeCluster:
    """Implements `storage.volume.cluster.Cluster`."""

    def __init__(self, world: World, node: Node, links: Links) -> None:
        self.node = node.identity.address or ALONE
        self.boot = moment(world.clock).boot or world.random.randbytes(8).hex()
        # A copy of the data folder has the same node id, and must not delete our regions.
        self.memory: Memory = TmpfsMemory.of_node(node.identity.node_id, node.folder.root)
        self.registers: Objects = StoreObjects(node, VOLUMES)
        self.segments: Objects = StoreObjects(
            node, VOLUME_SEGMENTS, node.store.policies.default.number
        )
        self.lender: Lender = StoreLender(node)
        self.latencies = node.latencies
        self.methods: dict[str, Method] = {}
        self._random = world.random
        self._node = node
        self._links = links
        self._own_folder = node.folder.volumes
        self._known: tuple[Ring, dict[Site, Device]] | None = None

    def _devices(self) -> Mapping[Site, Device]:
        """Return the devices that there will be when the rings have come to rest."""
        rings = self._node.follower.rings
        is_there = rings.file.stage in (Stage.REST, Stage.EMPTYING)
        ring = (rings.by_name if is_there else rings.other)[rings.policies[0].ring_name]
        if self._known is None or self._known[0] is not ring:
            owns, devices = self._node.identity.owns, [one for one in ring.devices if one]
            sites = (Site(self.node if owns(one) else rpc_address(one), one.id) for one in devices)
            pairs = zip(sites, devices, strict=True)
            self._known = ring, {site: one for site, one in pairs if one.weight}
        return self._known[1]

    @property
    def copies(self) -> int:
        """How many copies an open segment should have: as many as its register."""
        return max(1, min(self._node.placement.copies_of_objects(0)[0], len(self._devices())))

    def nodes(self) -> list[str]:
        """Return the nodes that answer now."""
        return [self.node, *self._links.up()]

    def folders(self) -> dict[int, Path]:
        """Return the folders of this node's devices that are usable, or hang."""
        devices = self._node.local.by_number.items()
        usable = {number: one.folder.root for number, one in devices if one.replica.failed is None}
        hanging = {one: self._node.folder.device(one) for one in self.hanging()}
        return {**usable, **hanging, NO_DEVICE: self._own_folder}

    def hanging(self) -> set[int]:
        """Return the devices whose disks have not answered since the process started."""
        return self._node.local.hanging

    def file_system(self, device: int) -> str:
        """Return a name that devices share if they share their room."""
        try:
            return f"{self.boot}/{self._node.folder.device(device).stat().st_dev}"
        except OSError as error:
            raise UnreachableError(str(error)) from error

    def is_sound(self, site: Site) -> bool:
        """Tell whether a device answers, and is not being drained."""
        if site not in self._devices():
            return False
        if site.node == self.node:
            return site.device in self.folders().keys() - self.hanging()
        known = self._node.peers.known.get(site.node)
        return known is not None and site.device in known.devices and site.node in self._links.up()

    def trash_bytes(self, device: int) -> int:
        """Return how much space a local device's trash would give up for new data."""
        try:
            with self._node.devices[device].index.snapshot() as snapshot:
                return read_totals(snapshot).size_bytes
        except (KeyError, IndexFailedError):
            return 0

    async def locate(self, device: int, name: bytes) -> tuple[str, int] | None:
        """Return the file below a local device's folder that has a payload, and the offset."""
        return await locate_payload(self._node, device, name)

    def homes(self, preferred: Collection[Site] = ()) -> list[Site]:
        """Return the sites of this node that take new segments, stragglers last."""
        own = self._shuffled(one for one in self._devices() if one.node == self.node)
        own.sort(key=lambda site: site not in preferred)
        last = [] if self.node == ALONE else [Site(self.node, NO_DEVICE)]
        return sorted([*filter(self.is_sound, own), *last], key=self._is_straggler)

    def choose(
        self, held: Collection[Site], shunned: Collection[Site], preferred: Collection[Site] = ()
    ) -> Site | None:
        """Return a site in the region, zone and node that hold the fewest copies."""
        devices = self._devices()
        share_max = -(-self.copies // len({one.node for one in devices}))
        neighbours = [devices[one] for one in held if one in devices]

        def crowding(site: Site) -> tuple[int, int, int]:
            region = [one for one in neighbours if one.region == devices[site].region]
            zone = [one for one in region if one.zone == devices[site].zone]
            return len(region), len(zone), sum(one.node == site.node for one in held)

        free = self._shuffled(one for one in devices if one not in held and one not in shunned)
        # Only among equals: failure domains matter more.
        free.sort(key=lambda site: (self._is_straggler(site), site not in preferred))
        apart = (one for one in sorted(free, key=crowding) if crowding(one)[2] < share_max)
        return next(filter(self.is_sound, apart), None)

    def _is_straggler(self, site: Site) -> bool:
        return self.latencies.syncs.is_straggler(site.device, trio.current_time())

    def _shuffled(self, sites: Iterable[Site]) -> list[Site]:
        """Return sites in a random order in which heavy ones tend to come first."""
        devices = self._devices()
        return sorted(sites, key=lambda one: -(self._random.random() ** (1 / devices[one].weight)))

    async def connect(self, node: str) -> NativeStream | None:
        """Start a channel (`storage.volume.channels`), if a node accepts them; raises OSError."""
        return await self._links.connect(node)

    async def call(
        self, node: str, method: str, arguments: tuple[Any, ...], data: Buffer = b""
    ) -> Reply:
        """Call a method of a node, which may be this one."""
        if node == self.node:
            return await self.methods[method](data, *arguments)
        if node == LOST_NODE:
            raise DamagedError("all nodes that had a copy are lost")
        return await self._links.call(node, method, arguments, data)
