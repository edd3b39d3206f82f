"""Predicts what a change of the rings moves, how long it takes, and whether the data fits."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import reduce
from typing import Final

from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from storage.device.sizes import Size
from storage.device.space import DeviceSpace
from storage.fleet.move_sizes import bytes_by_device, measure_arrivals
from storage.fleet.progress import Pace, reported_load, reported_pace
from storage.fleet.space import Fullness, find_shortage, predict_fullness
from storage.node.planning import Plan
from storage.node.report import Report, ask_nodes, ask_supervisor, spaces_of
from storage.node.running import Running
from storage.placement.node_file import rpc_address
from storage.placement.rings import open_rings
from storage.settings import StorageSettings

# The assumed rates of copying. A measured pace replaces the first; the others still bound it.
DEVICE_BYTES_PER_S: Final = 64 * 2**20
FILES_PER_S: Final = 300
RECORDS_PER_S: Final = 5000


@dataclass(frozen=True, slots=True)
class Preview:
    """What a change will do.

    Attributes:
        moved_bytes: bytes of payload that move to another device.
        seconds: about how long it takes.
        copies_min: the lowest number of good copies of anything at any moment.
        devices: how full the devices will be that remain, and that report their space.
        shortage: which device lacks the space for its share; empty if the data fits.
        is_queued: whether it waits for other changes. The preview then checks only a new device.
    """

    moved_bytes: int
    seconds: float
    copies_min: int
    devices: tuple[Fullness, ...] = ()
    shortage: str = ""
    is_queued: bool = False

    def check_fit(self) -> None:
        """Raise OperatorError if the data does not fit."""
        if self.shortage:
            raise OperatorError(
                f"the data does not fit: {self.shortage}; add a device, delete data, or use --force"
            )


async def ask_reports(running: Running) -> dict[str, Report | None]:
    """Return the reports of all nodes, by address."""
    node, ask = running.node, ask_supervisor(running.world, DataFolder(running.data))
    return await ask_nodes(node.identity, node.follower.rings, node.peers, ask)


async def estimate(
    running: Running, plan: Plan, spaces: Mapping[int, DeviceSpace] | None = None
) -> Preview:
    """Return what a plan will do.

    Args:
        spaces: those of the devices; without them, the preview says nothing about space.

    Raises:
        OperatorError: no device of a partition reports its size.
    """
    rings = running.node.follower.rings
    planned = await running.world.threads.run(open_rings, plan.file, "the planned rings")
    sizes = await measure_arrivals(running.node, plan)
    incoming, outgoing = bytes_by_device(sizes)
    reports = (await ask_reports(running)).values()
    pace, load = reported_pace(reports), reported_load(reports)
    by_node: dict[str, dict[int, Size]] = defaultdict(dict)
    for number, device in planned.devices.items():
        by_node[rpc_address(device)][number] = Size()
    for arrival, size in sizes.items():
        devices = by_node[rpc_address(planned.devices[arrival.device])]
        devices[arrival.device] = devices[arrival.device].plus(size)
    settings = running.config[StorageSettings]
    copying_s = max(
        predict_copying_s(devices.values(), pace, load, settings) for devices in by_node.values()
    )
    spaces = spaces or {}
    staying = planned.staying
    fullness = predict_fullness(incoming, outgoing, spaces)
    return Preview(
        incoming.total(),
        copying_s + plan.rounds * load * pace.predict_steps_s(incoming.total()),
        plan.copies_min,
        tuple(one for one in fullness if one.device in staying),
        find_shortage(incoming, outgoing, spaces, new=staying - rings.devices.keys()),
    )


def predict_copying_s(
    devices: Collection[Size], pace: Pace, load: float, settings: StorageSettings
) -> float:
    """Return how long one node copies, given what each of its devices receives."""
    total = reduce(Size.plus, devices)
    objects_s = total.files / FILES_PER_S + total.records / RECORDS_PER_S
    if pace.node_bytes_per_s:
        # The last change may have had much larger objects.
        idle_s = max(total.payload_bytes / pace.node_bytes_per_s, objects_s / 2)
    else:
        idle_s = objects_s + max(size.payload_bytes for size in devices) / DEVICE_BYTES_PER_S
    return max(
        load * idle_s,
        total.payload_bytes / settings.keeper_bytes_per_s(len(devices)),
        total.records / settings.keeper_operations_per_s_max,
    )


async def ask_spaces(running: Running) -> dict[int, DeviceSpace]:
    """Return the space of each device that reports it."""
    return spaces_of((await ask_reports(running)).values())
