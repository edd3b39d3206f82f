"""What control wants of the agent on a host: one document for each guest.

Documents are JSON on the bus. They hold ids, numbers and the addresses of disks only, no text of a
user's. What does not parse is refused whole.

Revisions count all changes of a cloud's servers; an epoch begins when control was restored from a
copy. An agent takes no document that is older than what it carried out.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, Any, ClassVar, Literal

from pydantic import ConfigDict, Field, TypeAdapter

from atoll.agent import liveness

CONTROL, CHANGED = "compute", "compute.changed"
"""Where agents tell how their hosts are and hear what is wanted, and the topic that wakes them."""
DRIVES = "compute.drives"
"""Where agents fetch config drives."""
DEVICES_MAX = 24
"""Disks and interfaces of one guest: as many as have a place on its bus."""
MEMORY_STEP_MIB = 128
"""The memory of a running guest grows by multiples of this: Linux takes no smaller blocks."""
FENCE_S = liveness.FENCE_S
"""Guest drivers import it from here."""

_STRICT = ConfigDict(extra="forbid")

CloudId = Annotated[str, Field(pattern=r"^[0-9a-f]{32}$")]
Id = Annotated[str, Field(pattern=r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")]
Count = Annotated[int, Field(ge=0, lt=2**63)]


class Power(StrEnum):
    """What a guest should be doing."""

    ON = "on"
    PAUSED = "paused"
    SUSPENDED = "suspended"  # its memory is in a file of its host, and it has no process
    OFF = "off"


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """A disk of a guest.

    Attributes:
        id: of its attachment. The same volume, attached again, is another disk.
        uri: an NBD export on a Unix socket, `nbd+unix:///NAME?socket=PATH`.
        serial: by which the guest knows it: the beginning of the volume's id.
        size_bytes: of the volume; a guest that knows it as smaller is told that it grew.
        is_read_only: whether the guest may only read it.
    """

    __pydantic_config__: ClassVar = _STRICT

    id: Id
    uri: Annotated[str, Field(pattern=r"^nbd\+unix:///[\w.~%:/-]+\?socket=/[\w.~%/-]+$")]
    serial: Annotated[str, Field(pattern=r"^[0-9a-f-]{0,20}$")] = ""
    size_bytes: Count = 0
    is_read_only: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Migration:
    """A live migration, as one of its two hosts is told of it.

    Neither host starts or resumes the guest while it is told so. Control ends a migration by a
    document without it for one host, where the guest then goes on, and a tombstone for the other.

    Attributes:
        id: of the migration; one that failed is not tried again.
        key: 32 random bytes in hex, by which the destination knows the source.
        destination: for the source, `Host.address` of the other host; empty for the destination.
        is_forced: whether the guest is paused, so that the rest of its memory gets there.
    """

    __pydantic_config__: ClassVar = _STRICT

    id: Id
    key: Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]
    destination: Annotated[str, Field(pattern=r"^([\w.:\[\]-]+:\d{1,5}|/.+)?$")] = ""
    is_forced: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Guest:
    """A guest as it should be.

    Attributes:
        power: what it should be doing.
        starts: how often it was started afresh, by whoever may say so. A guest that runs since an
            earlier start is switched off first: so a reboot is done once, whatever is repeated.
        grace_s: how long it may take to switch itself off, before its power is cut.
        restarts: whether it is started again when it ended though nobody asked for that.
        vcpus: its processors.
        memory_mib: its memory.
        grows: whether it is started with room for more of both, and gets them while it runs.
        disks: it boots from the first.
        ports: of the networks that it is in.
        has_config_drive: whether it is started with its metadata on a CD.
        has_agent: whether it is started with a channel for QEMU's guest agent.
        migration: that it is in.
    """

    __pydantic_config__: ClassVar = _STRICT

    id: Id
    power: Power
    starts: Count = 1
    grace_s: Annotated[float, Field(ge=0, le=3600)] = 0
    restarts: bool = True
    vcpus: Annotated[int, Field(ge=1, le=255)]
    memory_mib: Annotated[int, Field(ge=16, le=2**24)]
    grows: bool = False
    disks: Annotated[tuple[Disk, ...], Field(max_length=DEVICES_MAX)] = ()
    ports: Annotated[tuple[Id, ...], Field(max_length=DEVICES_MAX)] = ()
    has_config_drive: bool = False
    has_agent: bool = False
    migration: Migration | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Document:
    """What should be of one guest on one host.

    Attributes:
        cloud: that it belongs to.
        epoch: of control's tables.
        guest: what should be; none is a tombstone, and only that ends a guest for good.
    """

    __pydantic_config__: ClassVar = _STRICT

    cloud: CloudId
    epoch: Count
    revision: Count
    id: Id
    guest: Guest | None
    version: Literal[1] = 1


_DOCUMENT = TypeAdapter(Document)


def parse(body: object) -> Document:
    """Return the document that JSON told.

    Raises:
        ValueError: it is none, or of a version that this program does not know.
    """
    return _DOCUMENT.validate_python(body)


def dump(document: Document) -> dict[str, Any]:
    """Return a document as JSON has it."""
    told: dict[str, Any] = _DOCUMENT.dump_python(document, mode="json")
    return told
