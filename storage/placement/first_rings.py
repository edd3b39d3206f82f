"""Creates the storage policies and rings of a new cluster."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from atoll.config import Config, DeviceSettings, PlacementSettings
from atoll.errors import RefusedError
from atoll.world import Disk, World
from ring.orders import Order, build, build_apart
from storage.data_folder import StorageFolder
from storage.device.space import measure_new_folder
from storage.model.policies import Policies, Policy, first_policies, write_policies
from storage.placement.device_classes import admits, meta_with, shortage
from storage.placement.rings import ACCOUNTS, CONTAINERS, ring_path
from storage.placement.rings_file import FILE_NAME
from storage.placement.weights import FIRST_WEIGHT, OVERLOAD, Weight, size_weights

RING_POWER = 12
RING_SEED = 1
FIRST_RING = "objects-0"
"""The last file to be written: once it exists, the rings of the cluster are complete."""


class RingPlace(NamedTuple):
    """A device that new rings shall contain.

    Attributes:
        number: its id.
        zone: the failure zone that it is in.
        listen: "host:port" of its node's front doors.
        rpc: "host:port" where other nodes reach its node; empty if the node is the only one.
        device_class: empty if it is not known.
    """

    number: int
    zone: int = 1
    listen: str = "127.0.0.1:6200"
    rpc: str = ""
    device_class: str = ""
    weight: Weight = Weight(FIRST_WEIGHT)


def weigh(world: World, places: Sequence[RingPlace], folders: Sequence[Path]) -> list[RingPlace]:
    """Return new devices with weights that follow their sizes, given the folder of each."""
    pairs = zip(places, folders, strict=True)
    spaces = {place.number: measure_new_folder(world, folder) for place, folder in pairs}
    weights = size_weights((), spaces, spaces.keys())
    return [one._replace(weight=weights[one.number]) for one in places]


@dataclass(frozen=True, slots=True)
class NewPlacement:
    """How a new cluster shall store its data.

    Attributes:
        policies: the storage policies for objects.
        copies: how many copies accounts and containers have; objects too, if only the default
            policy exists and none was configured.
    """

    policies: Policies
    copies: float

    def replicas(self) -> dict[str, float]:
        """Return how many devices each partition of each ring has."""
        rings = {ACCOUNTS: self.copies, CONTAINERS: self.copies}
        return rings | {one.ring_name: self._width(one) for one in self.policies.all}

    def _width(self, policy: Policy) -> float:
        if policy.copies and policy.copies == round(self.copies):
            return self.copies  # may be a fraction
        return policy.width


def devices_of_node(config: Config, nodes: int = 1) -> int:
    """Return how many devices each node of a new cluster has; by default as few as are enough."""
    texts = config[PlacementSettings].policies
    widest = max(policy.width for policy in first_policies(texts).all)
    return config[DeviceSettings].count or -(-widest // nodes)


def plan(config: Config, devices: int, copies: int = 1) -> NewPlacement:
    """Return how a new cluster shall store its data.

    Args:
        config: settings.
        devices: how many devices there are.
        copies: the number of copies of everything, unless the configuration sets another number.

    Raises:
        RefusedError: there are too few devices, or the policies are invalid.
    """
    settings = config[PlacementSettings]
    if settings.policies:
        policies = first_policies(settings.policies)
        wanted = max(policy.voter_count for policy in policies.all)
        replicas = settings.replicas or float(min(devices, wanted))
    else:
        replicas = settings.replicas or float(copies)
        policies = first_policies((), round(replicas))
    new = NewPlacement(policies, replicas)
    for policy in policies.all:
        if settings.policies and policy.width > devices:
            raise RefusedError(
                f"policy {policy.name} ({policy.shape}) needs {policy.width} devices; "
                f"there are {devices}"
            )
    if replicas > devices:
        raise RefusedError(f"{replicas:g} replicas need as many devices; there are {devices}")
    return new


def make_rings(
    folder: StorageFolder, world: World, places: Sequence[RingPlace], new: NewPlacement
) -> None:
    """Create policies and rings; the ring of policy 0 is written last, as proof of completeness.

    Raises:
        RefusedError: a policy has too few devices of its class.
    """
    check_classes(new.policies, [one.device_class for one in places])
    write_policies(world.disk, folder.rings, new.policies)
    wanted, policies = new.replicas(), {one.ring_name: one for one in new.policies.all}
    names = sorted(wanted, key=lambda one: one == FIRST_RING)
    files = build_apart([_order(world, places, wanted[name], policies.get(name)) for name in names])
    for name, file in zip(names, files, strict=True):
        world.disk.replace(ring_path(folder.rings, name), file)


def check_classes(policies: Policies, classes: Sequence[str]) -> None:
    """Check that each restricted policy has enough devices, given the classes of all devices.

    Raises:
        RefusedError: one has too few.
    """
    for policy in policies.all:
        if policy.device_class and classes.count(policy.device_class) < policy.width:
            raise RefusedError(shortage(policy, policy.width, classes.count(policy.device_class)))


def make_ring(
    world: World,
    rings: Path,
    name: str,
    places: Sequence[RingPlace],
    replicas: float,
    policy: Policy | None = None,
) -> None:
    """Create one ring; that of a policy uses only the devices that the policy admits."""
    world.disk.replace(ring_path(rings, name), build(_order(world, places, replicas, policy)))


def _order(
    world: World, places: Sequence[RingPlace], replicas: float, policy: Policy | None
) -> Order:
    lineage, now_hours = world.random.randbytes(16).hex(), world.clock.wall_ns() / 3.6e12
    devices = [_device(place, policy) for place in places]
    return Order(RING_POWER, replicas, lineage, devices, RING_SEED, now_hours, OVERLOAD)


def _device(place: RingPlace, policy: Policy | None) -> dict[str, object]:
    host, _, port = place.listen.rpartition(":")
    rpc_host, _, rpc_port = place.rpc.rpartition(":")
    is_admitted = policy is None or admits(policy, place.device_class)
    return {
        "region": 1,
        "zone": place.zone,
        "node": host,
        "port": int(port),
        "device": f"d{place.number}",
        "weight": place.weight.value if is_admitted else 0.0,
        "meta": place.weight.meta(meta_with(place.device_class)),
        "replication_node": rpc_host or None,
        "replication_port": int(rpc_port) if rpc_port else None,
    }


def is_complete(disk: Disk, rings: Path) -> bool:
    """Tell whether all rings of a new cluster have been written."""
    return not {FILE_NAME, ring_path(rings, FIRST_RING).name}.isdisjoint(disk.entries(rings))


def check_policies(config: Config, data: Path, policies: Policies) -> None:
    """Check that the configured policies are the existing ones.

    Raises:
        RefusedError: they differ.
    """
    texts = config[PlacementSettings].policies
    if not texts:
        return
    wanted = first_policies(texts)
    pairs = list(zip(wanted.all, policies.all, strict=False))
    may_have_grown = policies.version > 1
    if len(pairs) < len(wanted.all) or not all(
        one.names == stored.names
        and (one.shape == stored.shape or (may_have_grown and 0 < one.copies < stored.copies))
        for one, stored in pairs
    ):
        held = ", ".join(f"{one.name}={one.shape}" for one in policies.all)
        raise RefusedError(
            f"{data} was made with the policies {held}; a cloud keeps those that it was made with"
        )
