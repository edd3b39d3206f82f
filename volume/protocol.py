"""The tasks that the control process sends to volume agents, and the agents' reports.

An agent reports the tasks that it has finished, and the answer lists those that are due. Agents
keep no record, so every task must be idempotent. Volumes, snapshots and image bases are all disks.
Tasks contain only ids and numbers, never a user's text. On the wire, a task is called an "order".

A disk or export is deleted only by a task that names it. Disks that the tables do not know are
kept, because the tables may have been restored from an older backup.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    SerializerFunctionWrapHandler,
    TypeAdapter,
    model_serializer,
)

from storage.volume.model import Limits

REPORTS, BYTES = "volume.reports", "volume.bytes"
"""The bus addresses for agents' reports, and for reading images that are outside the store."""
CHANGED = "volume.changed"
"""The topic that wakes the agents of the back ends in its `hosts`."""
EXTENDED = "volume.extended"
"""The topic that announces that an attached volume was extended."""
GIB = 2**30
UPLOADED: Final = ("qcow2", "bare")
"""The disk format and the container format of images that are made from servers' own disks."""

CloudId = Annotated[str, Field(pattern=r"^[0-9a-f]{32}$")]
Id = Annotated[str, Field(pattern=r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")]
ProjectId = Annotated[str, Field(pattern=r"^[\w-]{1,64}$")]
Count = Annotated[int, Field(ge=0, lt=2**63)]
DiskFormat = Literal["raw", "qcow2", "vmdk", "vdi", "vhd", "vhdx"]


def address_of(backend: str) -> str:
    """Return the bus address of the agent of a back end, "HOST@DRIVER"."""
    return f"volume.{backend.replace('@', '.')}"


class Record(BaseModel):
    """Base class of all messages and their parts."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)


class Archive(Record):
    """The location of a backup's data. The backups of one project share chunks."""

    project_id: ProjectId
    id: Id


class _Task(Record):
    """Base class of tasks.

    Attributes:
        is_cleanup: whether the task is retried until it succeeds. Other tasks fail permanently.
    """

    is_cleanup: ClassVar[bool] = False

    @model_serializer(mode="wrap")
    def _omit_unused(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Omit what 0.3.0 refuses. It is set only once all nodes have `VOLUME_ENCRYPTION`."""
        fields = serialize(self).items()
        return {key: value for key, value in fields if value or key not in ("encrypts", "rewrites")}

    @property
    def creates(self) -> set[str]:
        """The ids of the disks, backups or image files that this task creates."""
        return set()

    @property
    def reads(self) -> set[str]:
        """The ids of the objects that must not change while this task runs."""
        return set()

    @property
    def writes(self) -> set[str]:
        """The ids of the objects that this task needs exclusively."""
        return self.creates


class NewDisk(_Task):
    """Base class of the tasks that create a disk atomically."""

    disk_id: Id
    size_bytes: Count

    @property
    def creates(self) -> set[str]:
        """The id of the new disk."""
        return {self.disk_id}


class _DiskChange(_Task):
    disk_id: Id

    @property
    def writes(self) -> set[str]:
        return {self.disk_id}


class Create(NewDisk):
    """Create an empty disk."""

    verb: Literal["create"] = "create"
    encrypts: bool = False


class Clone(NewDisk):
    """Create a disk with the current content of another. If that is encrypted, so is the clone.

    Attributes:
        encrypts: whether the clone of a plain disk encrypts what is written to it.
        rewrites: whether it then rewrites the inherited data, to encrypt that too.
    """

    verb: Literal["clone"] = "clone"
    source_id: Id
    encrypts: bool = False
    rewrites: bool = False

    @property
    def reads(self) -> set[str]:
        """The id of the disk that is cloned."""
        return {self.source_id}


class CloneTogether(_Task):
    """Clone several disks at the same instant, to temporary disks.

    Attributes:
        sources: maps each new disk to its source.
    """

    verb: Literal["clone together"] = "clone together"
    sources: dict[Id, Id]

    @property
    def creates(self) -> set[str]:
        """The ids of the new clones."""
        return set(self.sources)

    @property
    def reads(self) -> set[str]:
        """The ids of the disks that are cloned."""
        return set(self.sources.values())


class Import(NewDisk):
    """Create a disk from an image. It gets the image's virtual size, at most `size_bytes`.

    Attributes:
        place: container and name of the image, if it is in the cloud's object store.
        digest: the algorithm and value of its hash, which is verified if it is stored elsewhere.
        is_raw: whether the image needs no conversion.
        is_wrapped: whether it is compressed, or in an OVA.
    """

    verb: Literal["import"] = "import"
    image_id: Annotated[str, Field(max_length=36)]
    image_size_bytes: Count
    place: tuple[str, str] | None = None
    digest: tuple[str, str] | None = None
    is_raw: bool
    is_wrapped: bool


class Restore(NewDisk):
    """Create a disk from a backup. A rehearsal also reads the disk back and compares hashes."""

    verb: Literal["restore"] = "restore"
    archive: Archive
    is_rehearsal: bool = False
    encrypts: bool = False

    @property
    def reads(self) -> set[str]:
        """The id of the backup that is restored."""
        return {self.archive.id}


class Grow(_DiskChange):
    """Extend a disk, which may be exported."""

    verb: Literal["grow"] = "grow"
    size_bytes: Count


class Delete(_DiskChange):
    """Delete a disk."""

    is_cleanup = True
    verb: Literal["end"] = "end"


class Open(_DiskChange):
    """Export a disk over NBD on this host.

    Attributes:
        is_beside: whether other attachments may have exports of it at the same time.
    """

    verb: Literal["open"] = "open"
    export_id: Id
    is_read_only: bool = False
    is_beside: bool = False
    limits: Limits = Field(default_factory=Limits)


class Throttle(_DiskChange):
    """Change the I/O limits of an exported disk."""

    verb: Literal["throttle"] = "throttle"
    limits: Limits


class Close(_DiskChange):
    """Close an export. If it is on another host, fence it, whether or not that host responds."""

    is_cleanup = True
    verb: Literal["close"] = "close"
    export_id: Id


class BackUp(_Task):
    """Back up a disk that is not exported. A full backup reuses no stored chunk."""

    verb: Literal["back up"] = "back up"
    disk_id: Id
    size_bytes: Count
    archive: Archive
    is_full: bool = True
    volume_id: Id | None = None
    encrypts: bool = False

    @property
    def creates(self) -> set[str]:
        """The id of the new backup."""
        return {self.archive.id}

    @property
    def reads(self) -> set[str]:
        """The ids of the disk to back up and of the project, whose backups share chunks."""
        return {self.disk_id, self.archive.project_id}


class DeleteBackup(_Task):
    """Delete a backup, and the chunks that no other backup needs."""

    is_cleanup = True
    verb: Literal["forget"] = "forget"
    archive: Archive

    @property
    def writes(self) -> set[str]:
        """The ids of the backup to delete and of the project, whose backups share chunks."""
        return {self.archive.id, self.archive.project_id}


class Pack(_Task):
    """Write a disk that is not exported to an image file, for an upload to the image service."""

    verb: Literal["pack"] = "pack"
    disk_id: Id
    size_bytes: Count
    image_id: Id
    disk_format: DiskFormat

    @property
    def creates(self) -> set[str]:
        """The id of the image whose file this task writes."""
        return {self.image_id}

    @property
    def reads(self) -> set[str]:
        """The id of the disk that is written to the image file."""
        return {self.disk_id}


class DeletePacked(_Task):
    """Delete the image file that `Pack` wrote."""

    is_cleanup = True
    verb: Literal["discard"] = "discard"
    image_id: Id

    @property
    def writes(self) -> set[str]:
        """The id of the image whose file this task deletes."""
        return {self.image_id}


DiskTask = Create | Clone | CloneTogether | Grow | Delete | Open | Throttle | Close
DataTask = Import | Restore | BackUp | DeleteBackup | Pack | DeletePacked
Task = Annotated[DiskTask | DataTask, Field(discriminator="verb")]
TASK: TypeAdapter[Task] = TypeAdapter(Task, config=ConfigDict(defer_build=True))


def due(tasks: Iterable[tuple[str, Task]]) -> Iterator[str]:
    """Yield the ids of the tasks that conflict with no earlier task.

    Thus an export is closed before the next one opens, even on another host, and a disk is deleted
    only after it was cloned.
    """
    read: set[str] = set()
    written: set[str] = set()
    for id_, task in tasks:
        if not (task.writes & read or (task.writes | task.reads) & written):
            yield id_
        read |= task.reads
        written |= task.writes


class Outcome(Record):
    """The result of a task.

    Attributes:
        order: the task itself, because the control process may have cancelled it meanwhile.
        problem: why it failed; empty on success.
        uri: the address of the export that `Open` opened.
        count: the size in bytes of the file from `Pack`, or the number of chunks from `BackUp`.
    """

    order: Task
    problem: str = ""
    uri: str = ""
    count: Count = 0


class Capacity(Record):
    """The total and the free capacity of a back end."""

    size_bytes: Count
    free_bytes: Count


class Report(Record):
    """An agent's report about its back end.

    Attributes:
        cloud: the cloud's id.
        epoch: the epoch in which the agent received the finished tasks.
        name: "HOST@DRIVER".
        cluster: a name common to all back ends that share disks; empty if this one shares none.
        is_default: whether it takes volumes whose type names no back end.
        outcomes: the results of finished tasks, by task id.
    """

    cloud: CloudId
    epoch: Count
    name: Annotated[str, Field(max_length=255, pattern=r"^[^@]+@\w+$")]
    cluster: str
    zone: str
    is_default: bool
    room: Capacity
    outcomes: dict[Id, Outcome]
    version: Literal[2] = 2


class Answer(Record):
    """The control process's answer to a report.

    Attributes:
        cloud: the cloud's id.
        epoch: increases each time that the control database is restored.
        orders: all due tasks by id. The agent must cancel any other task.
    """

    cloud: CloudId
    epoch: Count
    orders: dict[Id, Task]
    version: Literal[2] = 2
