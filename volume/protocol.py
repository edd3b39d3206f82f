"""The orders that control gives to back ends, and what their agents report.

An agent reports which orders it has finished, and is answered with those that are due. It keeps no
record: each order may be carried out twice. Volumes, snapshots and the bases of images are disks
alike. Orders hold ids and numbers only, no text of a user's.

Only an order that names a disk or an export ends it. What a back end has beyond that stays:
control may have been restored from a copy that does not know the newest.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Annotated, ClassVar, Final, Literal

from pydantic import BaseModel, ConfigDict, Field, TypeAdapter

from storage.volume.model import Limits

REPORTS, BYTES = "volume.reports", "volume.bytes"
"""Where control hears agents, and where they read images that are not in the store."""
CHANGED = "volume.changed"
"""The topic that wakes the agents of the back ends in its `hosts`."""
EXTENDED = "volume.extended"
"""The topic that tells of an attached volume that has grown."""
GIB = 2**30
UPLOADED: Final = ("qcow2", "bare")
"""The disk format and the container format of the images that servers' own volumes become."""

CloudId = Annotated[str, Field(pattern=r"^[0-9a-f]{32}$")]
Id = Annotated[str, Field(pattern=r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")]
ProjectId = Annotated[str, Field(pattern=r"^[\w-]{1,64}$")]
Count = Annotated[int, Field(ge=0, lt=2**63)]
DiskFormat = Literal["raw", "qcow2", "vmdk", "vdi", "vhd", "vhdx"]


def address_of(backend: str) -> str:
    """Return where on the bus the agent of a back end, "HOST@DRIVER", answers."""
    return f"volume.{backend.replace('@', '.')}"


class Record(BaseModel):
    """A part of a message."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)


class Archive(Record):
    """Where a backup lies. Those of one project share chunks."""

    project_id: ProjectId
    id: Id


class _Order(Record):
    """Something that a back end is to do.

    Attributes:
        is_cleanup: whether it is repeated until it succeeds. All others fail for good.
    """

    is_cleanup: ClassVar[bool] = False

    @property
    def makes(self) -> set[str]:
        """What is missing if this fails."""
        return set()

    @property
    def reads(self) -> set[str]:
        """What must not change meanwhile."""
        return set()

    @property
    def writes(self) -> set[str]:
        """What no other order may use meanwhile."""
        return self.makes


class Making(_Order):
    """Makes a disk, whole or not at all."""

    disk_id: Id
    size_bytes: Count

    @property
    def makes(self) -> set[str]:
        """The disk."""
        return {self.disk_id}


class _Changing(_Order):
    disk_id: Id

    @property
    def writes(self) -> set[str]:
        return {self.disk_id}


class Create(Making):
    """Make a disk of zeroes."""

    verb: Literal["create"] = "create"


class Clone(Making):
    """Make a disk that begins as another one is now."""

    verb: Literal["clone"] = "clone"
    source_id: Id

    @property
    def reads(self) -> set[str]:
        """The source."""
        return {self.source_id}


class CloneTogether(_Order):
    """Make scratch disks that are as some others all were at one moment.

    Attributes:
        sources: of each new disk.
    """

    verb: Literal["clone together"] = "clone together"
    sources: dict[Id, Id]

    @property
    def makes(self) -> set[str]:
        """The clones."""
        return set(self.sources)

    @property
    def reads(self) -> set[str]:
        """The sources."""
        return set(self.sources.values())


class Import(Making):
    """Make a disk of an image; it is as large as that needs, and `size_bytes` at most.

    Attributes:
        place: container and name of the image in the store, if it lies there.
        digest: the algorithm and value of its hash, which is checked if it lies elsewhere.
        is_raw: whether its bytes are those of the disk.
        is_wrapped: whether it is compressed, or in an OVA.
    """

    verb: Literal["import"] = "import"
    image_id: Annotated[str, Field(max_length=36)]
    image_size_bytes: Count
    place: tuple[str, str] | None = None
    digest: tuple[str, str] | None = None
    is_raw: bool
    is_wrapped: bool


class Restore(Making):
    """Make a disk of a backup. A rehearsal also reads it back, and compares hashes."""

    verb: Literal["restore"] = "restore"
    archive: Archive
    is_rehearsal: bool = False

    @property
    def reads(self) -> set[str]:
        """The backup."""
        return {self.archive.id}


class Grow(_Changing):
    """Make a disk larger, also while it is served."""

    verb: Literal["grow"] = "grow"
    size_bytes: Count


class End(_Changing):
    """Remove a disk."""

    is_cleanup = True
    verb: Literal["end"] = "end"


class Open(_Changing):
    """Serve a disk on this host.

    Attributes:
        is_beside: whether it may be served for other attachments, too.
    """

    verb: Literal["open"] = "open"
    export_id: Id
    is_read_only: bool = False
    is_beside: bool = False
    limits: Limits = Field(default_factory=Limits)


class Throttle(_Changing):
    """Change the limits of a disk that is served."""

    verb: Literal["throttle"] = "throttle"
    limits: Limits


class Close(_Changing):
    """End an export. One on another host is fenced, whether or not that host answers."""

    is_cleanup = True
    verb: Literal["close"] = "close"
    export_id: Id


class BackUp(_Order):
    """Store a backup of a disk that is not served. A full one relies on no stored chunk."""

    verb: Literal["back up"] = "back up"
    disk_id: Id
    size_bytes: Count
    archive: Archive
    is_full: bool = True
    volume_id: Id | None = None

    @property
    def makes(self) -> set[str]:
        """The backup."""
        return {self.archive.id}

    @property
    def reads(self) -> set[str]:
        """The disk, and the chunks of the project."""
        return {self.disk_id, self.archive.project_id}


class Forget(_Order):
    """Remove a backup, and the chunks that no other one needs."""

    is_cleanup = True
    verb: Literal["forget"] = "forget"
    archive: Archive

    @property
    def writes(self) -> set[str]:
        """The backup, and the chunks of the project."""
        return {self.archive.id, self.archive.project_id}


class Pack(_Order):
    """Write a disk that is not served to an image file, which is then stored part by part."""

    verb: Literal["pack"] = "pack"
    disk_id: Id
    size_bytes: Count
    image_id: Id
    disk_format: DiskFormat

    @property
    def makes(self) -> set[str]:
        """The file."""
        return {self.image_id}

    @property
    def reads(self) -> set[str]:
        """The disk."""
        return {self.disk_id}


class Discard(_Order):
    """Remove such a file."""

    is_cleanup = True
    verb: Literal["discard"] = "discard"
    image_id: Id

    @property
    def writes(self) -> set[str]:
        """The file."""
        return {self.image_id}


DiskOrder = Create | Clone | CloneTogether | Grow | End | Open | Throttle | Close
DataOrder = Import | Restore | BackUp | Forget | Pack | Discard
Order = Annotated[DiskOrder | DataOrder, Field(discriminator="verb")]
ORDER: TypeAdapter[Order] = TypeAdapter(Order, config=ConfigDict(defer_build=True))


def due(orders: Iterable[tuple[str, Order]]) -> Iterator[str]:
    """Yield the ids of the orders that no earlier one conflicts with.

    So an export is closed before the next one opens, also on another host, and a disk ends only
    after it was cloned.
    """
    read: set[str] = set()
    written: set[str] = set()
    for id_, order in orders:
        if not (order.writes & read or (order.writes | order.reads) & written):
            yield id_
        read |= order.reads
        written |= order.writes


class Outcome(Record):
    """What came of an order.

    Attributes:
        order: the order, for control may have withdrawn it meanwhile.
        problem: why it failed; empty if it did not.
        uri: of the export that was opened.
        count: bytes of the file that was packed, or objects of the backup that was stored.
    """

    order: Order
    problem: str = ""
    uri: str = ""
    count: Count = 0


class Room(Record):
    """How much a back end can hold, and how much of that can still be written."""

    size_bytes: Count
    free_bytes: Count


class Report(Record):
    """How a back end is.

    Attributes:
        cloud: that it belongs to.
        epoch: in which it got the orders that it has finished.
        name: "HOST@DRIVER".
        cluster: the same for all back ends that have the same disks; empty if no other one does.
        zone: its availability zone.
        is_default: whether it takes volumes whose type names no back end.
        room: what it can hold.
        outcomes: of the orders that it has finished, by their ids.
    """

    cloud: CloudId
    epoch: Count
    name: Annotated[str, Field(max_length=255, pattern=r"^[^@]+@\w+$")]
    cluster: str
    zone: str
    is_default: bool
    room: Room
    outcomes: dict[Id, Outcome]
    version: Literal[2] = 2


class Answer(Record):
    """What an agent is answered.

    Attributes:
        cloud: that it belongs to.
        epoch: of control's tables, which is higher after each restore.
        orders: all that are due, by their ids. Work on any other one is to stop.
    """

    cloud: CloudId
    epoch: Count
    orders: dict[Id, Order]
    version: Literal[2] = 2
