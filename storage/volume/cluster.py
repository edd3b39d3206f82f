"""What volumes need of a cluster: objects, devices, and calls between nodes.

`storage/volume/hosting/` provides it on a real node, and the simulation with faults of its choice.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

from typing_extensions import Buffer

from native.connection import NativeStream
from storage.proxy.objects.adoption import ExistingPayload
from storage.replica.latencies import Latencies
from storage.rpc.connection import Reply
from storage.volume.model import Origin

NO_DEVICE: Final = -1
"""The data folder, for the home copies of a node without a usable device. It has no vote."""
LOST_NODE: Final = "lost"
"""The node of a segment's last copy, after all were lost. Calls to it raise DamagedError."""

Method = Callable[..., Awaitable[Reply]]
"""Answers a call: it gets the call's data, and then its arguments."""


class Listed(NamedTuple):
    """An object as a listing shows it."""

    name: str
    etag: str
    size_bytes: int


class Holders(NamedTuple):
    """The name of a payload or fragment on its devices, and those that may have it."""

    name: bytes
    sites: Sequence[Site]


class Found(Protocol):
    """One version of an object."""

    @property
    def etag(self) -> str:
        """The hash of its bytes."""

    @property
    def size_bytes(self) -> int:
        """How many there are."""

    def stripes(self) -> tuple[int, Sequence[Holders]]:
        """Return the size of its pieces, and its data fragments; a replica counts as the only one.

        There are none if no files have its bytes as they are. Their reader has to verify them.
        """

    async def read(self, start: int, stop: int) -> bytearray:
        """Return verified bytes.

        Raises:
            MissingError: the object was replaced or deleted.
            DamagedError: no device has them.
            UnreachableError: none that answers has them.
        """


class Objects(Protocol):
    """A container, in which each name is a linearizable register.

    All methods raise UnreachableError; a change may then happen, even later.
    """

    async def find(self, name: str) -> Found | None:
        """Return an object."""

    async def put(self, name: str, pieces: Sequence[bytes], etag: str | None) -> bool:
        """Store an object if the present one has this etag, or there is none; tell whether.

        Raises:
            NoRoomError: the devices are full.
        """

    def adopters(self, name: str) -> Sequence[Site]:
        """Return the devices that would have an object's replicas; none if `put` should store it.

        This is a hint, and may be out of date.
        """

    async def adopt(self, name: str, payload: ExistingPayload, etag: str | None) -> bool:
        """Like `put`, for bytes that a majority of the `adopters` has already."""

    async def delete(self, name: str, etag: str) -> bool:
        """Delete an object if it has this etag; tell whether."""

    async def listing(self, prefix: str) -> list[Listed]:
        """Return the objects whose names begin so."""

    async def size_bytes(self) -> int:
        """Return the size of all objects together."""


class Lender(Protocol):
    """The images of services. Methods raise as those of `Objects`, and can be repeated."""

    async def find(self, origin: Origin) -> Found | None:
        """Return an image."""

    async def borrow(self, origin: Origin, family: str) -> bool:
        """Have an image stay until it is given back; tell whether it does."""

    async def give_back(self, origin: Origin, family: str) -> None:
        """End a loan, also one that was refused."""


class Memory(Protocol):
    """Named regions of memory that outlive the process, but not the machine."""

    def create(self, name: str, size_bytes: int) -> memoryview:
        """Return a new region of zeroes."""

    def names(self) -> list[str]:
        """Return the names of this node's regions."""

    def read(self, name: str) -> bytes | None:
        """Return the content of a region, or None if it is gone."""

    def remove(self, name: str) -> None:
        """Remove a region if it exists."""


class Site(NamedTuple):
    """A device, and the node that has it."""

    node: str
    device: int


class Cluster(Protocol):
    """The cluster as one process sees it.

    Attributes:
        node: the name of this node.
        boot: differs after each start of its machine.
        registers: has what volumes there are.
        segments: has the closed segments.
        lender: has the images that volumes begin with.
        methods: the methods that this process answers; its parts add theirs.
    """

    node: str
    boot: str
    memory: Memory
    registers: Objects
    segments: Objects
    lender: Lender
    latencies: Latencies
    methods: dict[str, Method]

    @property
    def copies(self) -> int:
        """How many copies an open segment should have."""

    def nodes(self) -> Collection[str]:
        """Return the nodes that answer now, with this one."""

    def folders(self) -> Mapping[int, Path]:
        """Return the folders of this node's devices that are usable, or hang."""

    def hanging(self) -> Collection[int]:
        """Return the devices of this node whose disks have not answered since it started."""

    def file_system(self, device: int) -> str:
        """Return a name that those devices of the cluster share which share their room. Blocks."""

    def trash_bytes(self, device: int) -> int:
        """Return how much space a local device's trash would give up for new data."""

    async def locate(self, device: int, name: bytes) -> tuple[str, int] | None:
        """Return the file, below a local device's folder, and offset where a payload should be."""

    def homes(self, preferred: Collection[Site] = ()) -> Sequence[Site]:
        """Return the sites of this node that take new segments, in the order to try them."""

    def choose(
        self, held: Collection[Site], shunned: Collection[Site], preferred: Collection[Site] = ()
    ) -> Site | None:
        """Return a site for one more copy, which fails independently of those that hold one.

        Here and in `homes`, the preferred sites win only among those that are equally good.
        """

    def is_sound(self, site: Site) -> bool:
        """Tell whether a device answers, and is not being drained."""

    async def connect(self, node: str) -> NativeStream | None:
        """Start a channel (`storage.volume.channels`), if a node accepts them; raises OSError."""

    async def call(
        self, node: str, method: str, arguments: tuple[Any, ...], data: Buffer = b""
    ) -> Reply:
        """Call a method of a node, which may be this one. It raises what the method raises.

        Raises:
            UnreachableError: there is no answer; the call may take effect, even later.
        """
