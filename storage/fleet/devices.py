"""Adds, drains, replaces and weighs devices of a running cluster: previews, and the changes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import trio

from atoll.config import DeviceSettings, ServerSettings
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError, RefusedError
from ring import Device, RingInputError
from ring.builder import Builder
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.device.index_home import delete_home
from storage.device.space import DeviceSpace, floor_bytes, measure_new_folder
from storage.fleet.change_watch import CANCELLED, LOOK_INTERVAL_S, follow_change
from storage.fleet.index_location import check_option, former_home, parent_for
from storage.fleet.preview import Preview, ask_spaces, estimate
from storage.model.features import CHANGE_QUEUE, LISTING_CLASSES, TIERS
from storage.model.policies import Policies
from storage.node.change_queue import (
    apply_request,
    check_capacity,
    enqueue,
    last_policies,
    pending_additions,
    rings_after_queue,
    with_requested_policies,
)
from storage.node.decisions import Decisions
from storage.node.documents import ATTEMPTS_MAX
from storage.node.node import Node
from storage.node.planning import (
    NS_PER_HOUR,
    Plan,
    known_device,
    next_number,
    plan_change,
    plan_replacement,
    with_follow_ups,
)
from storage.node.report import Ask, Report, ask_nodes, ask_supervisor
from storage.node.running import Running
from storage.placement.change_request import ChangeRequest
from storage.placement.device_classes import detect_class, meta_with
from storage.placement.node_file import rpc_address
from storage.placement.out_marks import take_back
from storage.placement.rings import ACCOUNTS, Rings, open_rings
from storage.placement.voters import Placement
from storage.placement.weights import Weight, auto_word, size_weights
from storage.proxy.agreement.quorum import majority
from storage.replicator.losses import record_loss

REPLACE_INTERVAL_S = 1.0


class Change:
    """A change of the devices of a running cluster.

    Args:
        running: a node of it.
        edit: is applied to each ring.
        rings: the rings to start from; by default the node's.
        dead, supersedes: see `plan_change`.
        unedited: the cluster's rings, if `rings` have other policies or partitions.

    Attributes:
        new_spaces: the space of the devices that it adds, for the preview.

    Raises:
        RingInputError: the edit is impossible.
    """

    def __init__(
        self,
        running: Running,
        edit: Callable[[Builder], None],
        rings: Rings | None = None,
        *,
        dead: Collection[int] = (),
        supersedes: bool = False,
        unedited: Rings | None = None,
    ) -> None:
        self._running = running
        self._node = running.node
        self._dead = dead
        self._now_hours = now_hours = running.world.clock.wall_ns() / NS_PER_HOUR
        self.new_spaces: dict[int, DeviceSpace] = {}
        rings = rings or self._node.follower.rings
        cluster_id, hasher = self._node.cluster.cluster_id, self._node.store.hasher
        self.plan: Plan = plan_change(
            rings, cluster_id, edit, now_hours, dead=dead, supersedes=supersedes, hasher=hasher
        )
        self._base, self._proposed = (unedited or rings).file, self.plan.file

    async def preview(self) -> Preview:
        """Return what the change will do, without changing anything."""
        return await self._estimate(await ask_spaces(self._running) | self.new_spaces)

    async def _estimate(self, spaces: Mapping[int, DeviceSpace]) -> Preview:
        threads = self._running.world.threads
        plan = await threads.run(with_follow_ups, self.plan, self._now_hours, self._dead)
        return await estimate(self._running, plan, spaces)

    async def begin(self, *, force: bool = False) -> None:
        """Start the change, or queue it.

        Args:
            force: if it is queued, it starts even if the data does not fit then.

        Raises:
            OperatorError: somebody else changed the rings in the meantime, or a node is too old.
        """
        if Policies.load(self.plan.file.policies) != self._node.follower.rings.policies:
            await self._node.features.activate(TIERS)
        if not await self._propose(force=force):
            raise OperatorError("the rings were changed meanwhile; nothing was done")

    async def _propose(self, *, force: bool) -> bool:
        chosen = await Decisions(self._node.store).start_change(self._base, self.plan.file)
        self._proposed = chosen or self._proposed
        return chosen is not None

    async def follow(self, tell: Callable[[str], None]) -> None:
        """Wait until the change is complete, and report what it is waiting for.

        Raises:
            OperatorError: it was cancelled.
        """
        await follow_change(self._running, self._proposed, tell, self._removed())
        # A stalled command can miss a cancellation, and must not call a device safe to remove.
        if self._removed() & self._node.follower.rings.staying:
            raise OperatorError(CANCELLED)

    def _removed(self) -> set[int]:
        planned = open_rings(self.plan.file, "the planned rings")
        return planned.devices.keys() - planned.staying


class QueueableChange(Change):
    """A change that waits in the queue if others come first. Its plan is then only a prediction.

    Args:
        rings: those from which the request was derived.

    Raises:
        RingInputError: the request is impossible, or it cannot be queued.
    """

    def __init__(
        self, running: Running, request: ChangeRequest, rings: Rings, dead: Collection[int] = ()
    ) -> None:
        self._request, self._seen = request, rings
        now_hours = running.world.clock.wall_ns() / NS_PER_HOUR
        if rings.file.is_busy:
            if not running.node.features.is_active(CHANGE_QUEUE):
                raise RingInputError(
                    "the rings are changing already, and changes can be queued only after "
                    "atoll upgrade finish; atoll status shows how far they are"
                )
            check_capacity(rings.file)
            rings = rings_after_queue(rings.file, now_hours, running.node.store.hasher)
        start = with_requested_policies(rings, request, now_hours)
        edit = partial(apply_request, request, rings)
        super().__init__(running, edit, start, dead=dead, unedited=rings)

    async def preview(self) -> Preview:
        """See `Change`. The space that earlier changes will leave is not known.

        A new device is checked now, because it has no disk process to ask when its turn comes.
        """
        if self._seen.file.is_busy:
            return replace(await self._estimate(self.new_spaces), devices=(), is_queued=True)
        return await super().preview()

    def _removed(self) -> set[int]:
        return set(self._request.removed)

    async def _propose(self, *, force: bool) -> bool:
        node, request = self._node, replace(self._request, is_forced=force)
        if not self._seen.file.is_busy and await super()._propose(force=force):
            return True
        decisions = Decisions(node.store)
        for _ in range(ATTEMPTS_MAX if node.features.is_active(CHANGE_QUEUE) else 0):
            rings = node.follower.rings
            with node.epochs.request():
                if newest := await decisions.newest(rings.file.epoch):
                    rings = open_rings(newest, "the newest rings")
                if (file := enqueue(rings, request, self._seen)) is None:
                    break
                if await decisions.decide(file):
                    self._proposed = file
                    return True
            await trio.sleep(LOOK_INTERVAL_S)
        return False


async def change_policies(running: Running, edit: Callable[[Policies], Policies]) -> Change:
    """Plan a change of the storage policies.

    Raises:
        PolicyError: the edit is impossible.
        RingInputError: a policy would have too few devices.
        OperatorError: a node does not respond, or is too old.
    """
    node, world = running.node, running.world
    rings = node.follower.rings
    policies = edit(last_policies(rings))
    await node.features.check(TIERS)
    if policies.listing_class is not None:
        await node.features.activate(LISTING_CLASSES)
    request = ChangeRequest(
        title="change the storage policies",
        policies=policies.dump(),
        lineage=world.random.randbytes(16).hex(),
    )
    return QueueableChange(running, request, rings)


def change_class(running: Running, number: int, device_class: str | None) -> tuple[str, Change]:
    """Plan a new class for a device; return the class, which is detected if none is given.

    Raises:
        RingInputError: there is no such device, or a policy would have too few devices.
        OperatorError: the class cannot be detected.
    """
    rings = running.node.follower.rings
    known_device(rings, number)
    device = rings.devices[number]
    if device_class is None and running.node.identity.owns(device):
        device_class = detect_class(StorageFolder(running.data).device(number))
    if not device_class:
        raise OperatorError(f"this node cannot detect the class of device {number}; name the class")
    title = f"set the class of device {number} to {device_class}"
    request = ChangeRequest(title=title, classes={number: device_class})
    return device_class, QueueableChange(running, request, rings)


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceSpec:
    """Where a new device is, as far as the operator says.

    Attributes:
        weight: its share of the data, relative to other devices.
        region: the region it is in.
        zone: its zone in the region.
        device_class: None to detect it.
        listen: the address of the node's front doors; needed for its first device.
    """

    weight: float
    region: int | None = None
    zone: int | None = None
    device_class: str | None = None
    listen: str = ServerSettings().listen


def add_device(
    running: Running, place: DeviceSpec, spaces: Mapping[int, DeviceSpace] | None = None
) -> tuple[int, Change]:
    """Plan a new device of this node; return its number and the change. Creates no folder yet.

    Args:
        spaces: those of all devices, if the weight is to follow the size instead of `place`.

    Raises:
        RingInputError: the device cannot be added.
    """
    node, rings = running.node, running.node.follower.rings
    number = next_number(rings)
    sibling = next((one for one in rings.devices.values() if node.identity.owns(one)), None)
    if sibling is None:
        sibling = _first_device(node, number, place.listen)
    if place.device_class is None:
        detected = detect_class(StorageFolder(running.data).device(number))
        place = replace(place, device_class=detected)
    weights: dict[int, Weight] = {}
    space = measure_new_folder(running.world, StorageFolder(running.data).device(number))
    reserve_bytes = running.config[DeviceSettings].reserve_size_bytes
    space = space._replace(floor_bytes=floor_bytes(space.total_bytes, reserve_bytes))
    if spaces is not None:
        devices = rings.target[ACCOUNTS].devices
        weights = size_weights(devices, {**spaces, number: space}, [number])
    request = ChangeRequest(
        title=f"add device {number}",
        added=device_like(sibling, number, place),
        weights={number: weights.pop(number)} if weights else {},
        scaled=weights,
    )
    change = QueueableChange(running, request, rings)
    change.new_spaces[number] = space
    return number, change


def refuse_repeated_addition(running: Running, number: int) -> None:
    """Refuse a new device without a folder while another one is being added to this node.

    An operator who repeats an interrupted command would otherwise add a folder on the system disk.

    Raises:
        OperatorError: that is the case.
    """
    node, path = running.node, StorageFolder(running.data).device(number)
    pending = [one for one in pending_additions(node.follower.rings) if node.identity.owns(one)]
    if pending and path.name not in running.world.disk.entries(path.parent):
        raise OperatorError(
            f"device {pending[-1].id} is still being added to this node, and atoll status shows "
            f"its progress; to add another disk, first mount it at {path}"
        )


async def change_weight(running: Running, number: int, value: float | None) -> tuple[float, Change]:
    """Plan a fixed weight for a device, or with None one that follows its size; return it, too.

    Raises:
        RingInputError: there is no such device, or the weight is out of range.
        OperatorError: the size of the device is not known.
    """
    rings = running.node.follower.rings
    known_device(rings, number)
    if value is not None:
        weights = {number: Weight(value)}
    elif number in (spaces := await ask_spaces(running)):
        weights = size_weights(rings.target[ACCOUNTS].devices, spaces, [number])
    else:
        raise OperatorError(f"device {number} does not report its size; give a weight")
    weight = weights.pop(number)
    title = f"set the weight of device {number} to {weight.value:g}"
    request = ChangeRequest(title=title, weights={number: weight}, scaled=weights)
    return weight.value, QueueableChange(running, request, rings)


def restore_weight(running: Running, number: int) -> Change | None:
    """Plan that a device gets its former weight; None unless it is marked out, and stays."""
    rings = running.node.follower.rings
    if number not in rings.out & rings.staying:
        return None
    device = take_back(rings.intended[number])
    weights = {number: Weight(device.weight, auto_word(device))}
    request = ChangeRequest(title=f"use device {number} again", weights=weights)
    return QueueableChange(running, request, rings)


def _first_device(node: Node, number: int, listen: str) -> Device:
    """Return a model for the first device of a node, in a zone of its own as `join` chooses it."""
    if node.identity.address not in node.follower.rings.members:
        raise RingInputError("this node was removed from the cluster; let it join again")
    host, _, rpc_port = node.identity.address.rpartition(":")
    return Device(
        id=number,
        region=1,
        zone=node.identity.number + 1,
        node=host,
        port=int(listen.rpartition(":")[2]),
        device=f"d{number}",
        weight=0.0,
        replication_node=host,
        replication_port=int(rpc_port),
    )


def device_like(sibling: Device, number: int, place: DeviceSpec) -> Device:
    """Return a new device on the same node as an existing one."""
    return Device(
        id=number,
        region=sibling.region if place.region is None else place.region,
        zone=sibling.zone if place.zone is None else place.zone,
        node=sibling.node,
        port=sibling.port,
        device=f"d{number}",
        weight=place.weight,
        meta=meta_with(place.device_class or ""),
        replication_node=sibling.replication_node,
        replication_port=sibling.replication_port,
    )


class Replacement:
    """A new disk in the place of a lost device of this node.

    Args:
        running: the node.
        index_parent: the operator's folder for the new index.

    Raises:
        RingInputError: there is no such device.
        OperatorError: it belongs to another node, or still works.
    """

    def __init__(self, running: Running, number: int, index_parent: Path | None = None) -> None:
        self._running = running
        self._index_parent = index_parent
        self._number = number
        node = running.node
        known_device(node.follower.rings, number)
        device = node.follower.rings.devices[number]
        if not node.identity.owns(device):
            raise OperatorError(f"device {number} belongs to the node at {rpc_address(device)}")
        path = StorageFolder(running.data).device(number)
        self._folder = DeviceFolder(running.world.disk, path)
        try:
            self._is_begun = self._folder.read() is not None and self._folder.failure() is None
        except RefusedError:  # the preview is needed while the dead disk is still mounted
            self._is_begun = False
        if self._is_begun:
            self._folder.refuse_other_device(number)
        if self._is_begun and self._folder.is_filled():
            raise OperatorError(
                f"device {number} works; empty it by atoll device drain {number}, or add another "
                "one"
            )

    async def preview(self) -> Preview:
        """Return how much data the new disk will receive, without changing anything."""
        rings = self._running.node.follower.rings
        return await estimate(self._running, plan_replacement(rings, self._number))

    async def carry_out(self, tell: Callable[[str], None]) -> None:
        """Format the new disk, unless that was done already, and wait until it has its vote."""
        if not self._is_begun:
            self._folder.read()  # says what is wrong with a disk that cannot be read
            await self._running.world.threads.run(self._format)
        check_option(self._folder, self._index_parent)
        ask = ask_supervisor(self._running.world, DataFolder(self._running.data))
        tell(f"device {self._number} is being filled")
        while not self._folder.is_filled():
            if not await _is_served(ask, self._number):
                await ask("plan")  # restarts the disk process, which had refused the old device
            await trio.sleep(REPLACE_INTERVAL_S)

    def _format(self) -> None:
        running = self._running
        with running.world.disk.locked(self._folder.root.parent):  # against a repeated request
            format_device(running, self._number, self._index_parent, is_filled=False)

    async def accept_loss(self) -> None:
        """Let the device vote with what it holds, because too few devices are left to fill it from.

        Data that only the lost devices held is lost for good.

        Raises:
            OperatorError: the device is not being filled, or there are enough devices to fill it
                from.
        """
        if not self._is_begun:
            raise OperatorError(f"device {self._number} is not being filled; replace it first")
        node = self._running.node
        ask = ask_supervisor(self._running.world, DataFolder(self._running.data))
        reports = await ask_nodes(node.identity, node.follower.rings, node.peers, ask)
        if not lacks_majority(self._number, node.placement, voting_devices(reports.values())):
            raise OperatorError(
                f"device {self._number} is being filled from a majority; nothing has to be lost"
            )
        await record_loss(node.store, node.replicas[self._number])
        self._folder.set_filled(node.past.disks.ids(self._number))


def voting_devices(reports: Iterable[Report | None]) -> set[int]:
    """Return the devices that answer and have a vote."""
    roles = (one for report in reports if report is not None for one in report["roles"])
    disks = (one["status"] for one in roles if one["role"] == "disk" and one["phase"] == "running")
    return {int(one["device"]) for one in disks if one.get("is_filled")}


def lacks_majority(number: int, placement: Placement, voting: set[int]) -> bool:
    """Tell whether some partition of a device has too few other voters to fill the device from."""
    for voters, arrivals in zip(
        placement.voters_of_all(), placement.arrivals_of_all(), strict=True
    ):
        for numbers, unproven in set(zip(voters, arrivals, strict=True)):
            for group in (set(numbers), set(numbers).difference(unproven)):
                if number in group and len((voting & group) - {number}) < majority(len(group)):
                    return True
    return False


async def _is_served(ask: Ask, number: int) -> bool:
    roles = (await ask("status"))["roles"]
    return any(
        one["name"] == f"disk-{number}" and one["phase"] not in ("refused", "stopped")
        for one in roles
    )


def prepare_device(running: Running, number: int, index_parent: Path | None = None) -> None:
    """Create the folder of a new device, replacing what a failed earlier attempt left.

    The number has never been used by another device, so only such an attempt can have left files.

    Raises:
        OperatorError: something else is there.
    """
    folder = DeviceFolder(running.world.disk, StorageFolder(running.data).device(number))
    folder.refuse_other_device(number)
    description = folder.read()
    if description is None or description.cluster_id != running.node.cluster.cluster_id:
        format_device(running, number, index_parent, is_filled=True)
    check_option(folder, index_parent)


def format_device(
    running: Running, number: int, index_parent: Path | None = None, *, is_filled: bool
) -> None:
    """Create the folder of a device; if there is one, it must be empty.

    Raises:
        OperatorError: it is not empty, or the folder for its index cannot be used.
    """
    path = StorageFolder(running.data).device(number)
    disk = running.world.disk
    if set(disk.entries(path)) - {"lost+found"}:
        raise OperatorError(f"{path}: there is something in it; mount a new disk, or empty it")
    folder = DeviceFolder(disk, path)
    map_size_bytes = running.config[DeviceSettings].map_size_bytes
    cluster_id = running.node.cluster.cluster_id
    former, parent = former_home(running, number), parent_for(running, number, index_parent)
    folder.format(
        running.world, cluster_id, number, map_size_bytes, is_filled=is_filled, index_parent=parent
    )
    if former is not None:
        delete_home(disk, former)
