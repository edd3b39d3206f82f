"""Reads the rings of a node, and checks that they belong together."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from atoll.errors import RefusedError
from atoll.world import Disk, FileTooLargeError, read_file
from ring import Device, Ring, RingFileError
from storage.model.policies import FILE_NAME as POLICIES_NAME
from storage.model.policies import Policies, Policy, first_policies, read_policies
from storage.model.sums import RANGE_BITS, SUBRANGE_BITS
from storage.placement.device_classes import admits, class_of
from storage.placement.lost_devices import awaits_devices, is_lost, lost_among
from storage.placement.node_file import rpc_address
from storage.placement.out_marks import is_out
from storage.placement.rings_file import FILE_NAME, RingsFile, Stage, read_rings_file
from storage.placement.voters import NO_WAY, Placement, Way

RING_SIZE_BYTES_MAX = 256 * 1024 * 1024
ACCOUNTS = "accounts"
CONTAINERS = "containers"
FIRST_SUFFIX = ".ring"


@dataclass(frozen=True, slots=True)
class Rings:
    """All rings of a cluster, as one node knows them.

    Attributes:
        by_name: "accounts", "containers", and "objects-N" for each storage policy.
        file: the file that contains all of this.
        other: during a change, the rings that the cluster is moving to, or comes from.
    """

    by_name: Mapping[str, Ring]
    policies: Policies
    file: RingsFile
    other: Mapping[str, Ring] = field(default_factory=dict)
    _devices: dict[int, Device] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        # The ring of accounts comes last: a restricted policy's ring has other weights.
        devices = {
            device.id: device
            for rings in (self.other, self.by_name)
            for _, ring in sorted(rings.items(), key=lambda item: item[0] == ACCOUNTS)
            for device in ring.devices
            if device is not None and not is_lost(device)
        }
        object.__setattr__(self, "_devices", devices)

    @property
    def devices(self) -> dict[int, Device]:
        """All devices of the cluster, by number, except `lost` ones."""
        return dict(self._devices)

    @property
    def leaving(self) -> set[int]:
        """In EMPTYING: the devices that no new ring lists, which must hand on what they hold."""
        staying = {one.id for ring in self.by_name.values() for one in ring.devices if one}
        return self.devices.keys() - staying

    @property
    def lost(self) -> set[int]:
        """The devices of lost nodes that some ring still lists."""
        rings = (*self.by_name.values(), *self.other.values())
        return {number for ring in rings for number in lost_among(ring.devices)}

    @property
    def frozen(self) -> set[str]:
        """The rings whose partitions cannot move until more devices join."""
        rings = self.by_name.items()
        return self.frozen_by(
            {n for n, ring in rings if awaits_devices(ring.devices, ring.replicas)}
        )

    def frozen_by(self, waiting: set[str]) -> set[str]:
        """Return the rings that must not move while some wait for devices.

        One sweep confirms the fragments of all erasure coded policies, so these wait together.
        """
        coded = {policy.ring_name for policy in self.policies.all if policy.is_erasure}
        return waiting | coded if waiting & coded else waiting

    @property
    def target(self) -> Mapping[str, Ring]:
        """The rings that hold once the running change has ended."""
        return self.by_name if self.file.stage in (Stage.REST, Stage.EMPTYING) else self.other

    @property
    def intended(self) -> dict[int, Device]:
        """The devices as they will be once the running change has ended, by number."""
        return {one.id: one for one in self.target[ACCOUNTS].devices if one and not is_lost(one)}

    @property
    def staying(self) -> set[int]:
        """The devices that remain after the running change and its follow-ups."""
        return {number for number, device in self.intended.items() if not device.leaving}

    @property
    def out(self) -> set[int]:
        """The devices that automatic repair has marked out."""
        devices = self.devices | self.intended
        return {number for number, device in devices.items() if is_out(device)}

    @property
    def newly_out(self) -> set[int]:
        """The devices that the running change marks out."""
        is_copied = self.file.stage in (Stage.REST, Stage.EMPTYING)
        before = (self.other if is_copied else self.by_name).get(ACCOUNTS)
        weighted = {one.id for one in (before.devices if before else ()) if one and one.weight}
        return self.out & weighted

    @property
    def restrictions(self) -> dict[str, Policy]:
        """The rings whose weights depend on the classes of devices, each with its policy."""
        policies = self.policies
        by_ring = {one.ring_name: one for one in policies.all} if policies.has_tiers else {}
        if policies.listing_class is not None:
            copies = len(self.by_name[CONTAINERS].rows)
            by_ring[CONTAINERS] = Policy(
                0, ("for listings",), copies=copies, device_class=policies.listing_class
            )
        return by_ring

    @property
    def is_unfinished(self) -> bool:
        """Whether devices that leave, or that a policy does not admit, still have partitions."""
        if self.lost:
            movable = self.by_name.keys() - self.frozen
            return any(one and one.leaving for n in movable for one in self.by_name[n].devices)
        for name, policy in self.restrictions.items():
            ring = self.by_name[name]
            excluded = {one.id for one in ring.devices if one and not admits(policy, class_of(one))}
            if excluded and not all(map(excluded.isdisjoint, ring.rows)):
                return True
        return any(one.leaving for one in self.devices.values())

    @property
    def members(self) -> set[str]:
        """The addresses of all nodes."""
        return {*map(rpc_address, self.devices.values()), *self.file.nodes}

    @property
    def versions(self) -> dict[str, tuple[str, int]]:
        """Lineage and version of each ring."""
        return {name: (ring.lineage, ring.version) for name, ring in self.by_name.items()}

    def placement(self) -> Placement:
        """Return which devices hold what, and which are about to."""
        if self.file.stage in (Stage.REST, Stage.EMPTYING):
            return self._place(self.by_name)
        way = Way(self.file.joined, self.file.left)
        return self._place(self.by_name, self._place(self.other), way)

    def _place(
        self, rings: Mapping[str, Ring], coming: Placement | None = None, way: Way = NO_WAY
    ) -> Placement:
        objects = {one.number: rings[one.ring_name] for one in self.policies.all}
        accounts, containers = rings[ACCOUNTS], rings[CONTAINERS]
        placement = Placement(accounts, containers, objects, self.policies, coming, way)
        placement.epoch = self.file.epoch
        placement.is_emptying = self.file.stage is Stage.EMPTYING
        return placement


def ring_path(folder: Path, name: str) -> Path:
    """Return the path of a ring's file.

    Args:
        folder: the folder of the rings.
    """
    return folder / f"{name}{FIRST_SUFFIX}"


def load_ring(data: bytes, where: str) -> Ring:
    """Return the ring in a file's bytes.

    Args:
        where: the source of the data, for messages.

    Raises:
        RefusedError: it has more partitions than replicas can compare.
        RingFileError: it is damaged.
    """
    try:
        ring = Ring.load(data)
    except RingFileError as error:
        raise RingFileError(f"{where}: {error}") from error
    if ring.power > RANGE_BITS and ring.power != SUBRANGE_BITS:
        raise RefusedError(
            f"{where}: 2^{ring.power} partitions; replicas compare at most 2^{RANGE_BITS}"
        )
    return ring


def read_ring(disk: Disk, path: Path) -> Ring:
    """Return the ring in a file.

    Raises:
        RefusedError: it is missing, or has more partitions than replicas can compare.
        RingFileError: it is damaged.
    """
    try:
        return load_ring(read_file(disk, path, RING_SIZE_BYTES_MAX), str(path))
    except FileNotFoundError as error:
        raise RefusedError(f"{path}: there is no ring") from error
    except FileTooLargeError as error:
        raise RefusedError(f"{path} {error}") from error


def read_rings(disk: Disk, folder: Path) -> Rings:
    """Return all rings of a node.

    Args:
        disk: where they lie.

    Raises:
        RefusedError: a ring or the list of policies is missing or damaged, or the same number
            stands for different devices in two rings.
        RingFileError: a ring is damaged.
    """
    file = read_rings_file(disk, folder)
    return open_rings(file or _read_first(disk, folder), str(folder))


def _read_first(disk: Disk, folder: Path) -> RingsFile:
    """Return the first rings of a cluster, which lie in one file each."""
    policies = read_policies(disk, folder)
    if policies is None:
        replicas = read_ring(disk, ring_path(folder, "objects-0")).replicas
        policies = first_policies((), max(1, round(replicas)))
    names = (ACCOUNTS, CONTAINERS, *policies.ring_names)
    rings = {name: read_ring(disk, ring_path(folder, name)).data for name in names}
    return RingsFile(rings=rings, policies=policies.dump())


def open_rings(file: RingsFile, where: str) -> Rings:
    """Return the rings in a file, and check that they belong together; see `read_rings`.

    Args:
        file: contains all rings.
        where: the source of the file, for messages.
    """
    policies = Policies.load(file.policies)
    rings, other = (
        {name: load_ring(data, f"{where}: {name}") for name, data in held.items()}
        for held in (file.rings, file.other)
    )
    missing = {ACCOUNTS, CONTAINERS, *policies.ring_names} - rings.keys()
    if missing:
        raise RefusedError(f"{where}: there is no ring {min(missing)}")
    known: dict[int, Device] = {}
    for name, ring in (*rings.items(), *other.items()):
        if ring.power > RANGE_BITS and name in (ACCOUNTS, CONTAINERS):
            raise RefusedError(f"{where}: ring {name} has more than 2^{RANGE_BITS} partitions")
        for device in ring.devices:
            if device is None:
                continue
            held = known.setdefault(device.id, device)
            if (held.address, held.device) != (device.address, device.device):
                raise RefusedError(
                    f"{where}: device {device.id} is {device.address} in ring {name}, "
                    f"in another {held.address}"
                )
    return Rings(rings, policies, file, other)


def check_successor(ours: Rings, file: RingsFile, cluster_id: str, where: str) -> Rings:
    """Return the rings in a file, and check that they can replace ours.

    Args:
        ours: the rings that this node has.
        file: the new ones.
        where: the source of the file, for messages.

    Raises:
        RefusedError: they belong to another cluster or lineage, or do not belong together.
        RingFileError: a ring is damaged.
    """
    if file.cluster_id != cluster_id:
        raise RefusedError(f"{where}: cluster id is {file.cluster_id}, it should be {cluster_id}")
    rings = open_rings(file, where)
    for name, ring in ours.by_name.items():
        theirs = rings.by_name.get(name)
        if theirs is None or theirs.lineage != ring.lineage:
            lineage = "none" if theirs is None else theirs.lineage
            raise RefusedError(
                f"{where}: the lineage of ring {name} is {lineage}, it should be {ring.lineage}"
            )
    return rings


def write_rings(disk: Disk, folder: Path, file: RingsFile) -> None:
    """Store the rings of a node atomically; all its processes notice and adopt them."""
    disk.replace(folder / FILE_NAME, file.dump())
    for name in disk.entries(folder):  # the first rings' own files are obsolete now
        if name.endswith(FIRST_SUFFIX) or name == POLICIES_NAME:
            disk.unlink(folder / name)
