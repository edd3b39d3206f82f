"""The register of a volume, which tells all but its blocks, and the changes of it. No I/O.

Whatever a volume was told to be is true once its register is written. The map's root belongs to a
position of the log. What the log has behind that is applied to it when the volume is opened.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Final, Literal, NamedTuple

from native.volume import Place
from storage.volume.cluster import NO_DEVICE, Site
from storage.volume.errors import ExistsError, InUseError, MissingError, VolumeError
from storage.volume.model import Limits, Origin

SNAPSHOTS_MAX: Final = 4096
ATTACHMENTS_MAX: Final = 1024
PASSING: Final = "~"
"""Begins the names of snapshots that hold a root only while another volume takes it."""


class Ref(NamedTuple):
    """Names one volume for ever: "POOL/NAME", and its id."""

    key: str
    id: str


class Copy(NamedTuple):
    """A file that holds an open segment, or a part of it."""

    site: Site
    name: str


class Phase(StrEnum):
    """Users see only volumes that are ready."""

    MAKING = "making"
    READY = "ready"
    DELETED = "deleted"


@dataclass(frozen=True, slots=True)
class Listing:
    """An open segment.

    Attributes:
        serial: unique in the family; it grows along a log.
        number: by which maps name it; it is used again once nothing does.
        key: under which its entries count.
        copies: the first is on the node that wrote it, and had each write before it was answered.
        quorum: so many of its voters have everything that was flushed.
        span: its first position and the one behind its last, once it has ended and is synced.
    """

    serial: int
    number: int
    key: int
    copies: tuple[Copy, ...]
    quorum: int
    span: tuple[int, int] | None = None

    @property
    def voters(self) -> tuple[Copy, ...]:
        """The copies on devices; if there are none, the home copy."""
        return tuple(one for one in self.copies if one.site.device != NO_DEVICE) or self.copies

    def is_witnessed_by(self, copies: Collection[Copy]) -> bool:
        """Tell whether some copies overlap with every quorum."""
        return sum(one not in copies for one in self.voters) < self.quorum


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A state that a volume had.

    Attributes:
        name: unique in the volume.
        id: tells it from others that had the name.
        size_bytes: the size of the volume at that time.
        made_s: when, in seconds since 1970.
        root: the root of its map; None until that is stored. The log has it as long.
    """

    name: str
    id: str
    size_bytes: int
    made_s: int
    position: int
    root: int | None = None


@dataclass(frozen=True, slots=True)
class Attachment:
    """The right to use a volume through one node, or with failover through any.

    Attributes:
        name: as its maker chose it.
        token: the secret in the name of its export: 32 hex digits, then any `creator` after a dot.
        is_read_only: whether writes are refused.
        is_remote: whether its clients may be on other machines.
        has_failover: see `storage.volume.front.failover`.
        session: with failover, names the one connection that may write, which is on `node`.
    """

    name: str
    token: str
    node: str
    is_read_only: bool = False
    is_remote: bool = False
    has_failover: bool = False
    session: str = ""

    @property
    def creator(self) -> str:
        """The id of the remote API's token that created it, or empty.

        It is part of the secret because a node of 0.4.0 would drop a new field.
        """
        return self.token.partition(".")[2]

    def repeats(self, old: Attachment) -> bool:
        """Return whether this new attachment asks for what an existing one provides."""
        node = self.node if old.has_failover else old.node
        return replace(old, token=self.token, node=node, session="") == self

    def excludes(self, other: Attachment) -> bool:
        """Return whether it would outlive acknowledged writes of another one, after seeing them."""
        return self.has_failover and not (other.has_failover or other.is_read_only)

    def is_served_by(self, node: str) -> bool:
        """Return whether a node accepts its clients."""
        return self.has_failover or self.node == node


@dataclass(frozen=True, slots=True)
class Encryption:
    """How a volume is encrypted. Volumes with equal ones can read each other's blocks.

    Attributes:
        first_segment: lower numbers belong to the image or plain volume that it began with.
        wrapped_key: see `storage.volume.keys`.
    """

    key_id: str
    first_segment: int
    wrapped_key: str = field(compare=False)
    cipher: Literal["aes-256-xts"] = "aes-256-xts"

    @property
    def purpose(self) -> str:
        """What the wrapped key is bound to."""
        return f"volume {self.cipher} {self.key_id} {self.first_segment}"


@dataclass(frozen=True, slots=True)
class Register:
    """What a volume is.

    Attributes:
        key: "POOL/NAME".
        id: 32 hex digits.
        family: the id of the volumes that it may share blocks with.
        size_bytes: as guests see it.
        made_s: when, in seconds since 1970.
        revision: grows with each change.
        claimed_bytes: a size that it is about to get; it counts for the quota already.
        claim_id: distinguishes that claim from all others. Releases before 0.5.0 drop it.
        generation: grows whenever the owner may have changed; it fences all earlier ones.
        owner: the node that may open it; empty if any may.
        writer: the node that opened it and did not close it. It may serve under a lease, and have
            answered writes that only its own memory has.
        watermark: the name of the writer's `Watermark`; empty if an earlier release wrote.
        root: the root of the map, at `position`.
        position: how many entries of the log the root covers.
        synced: the log is at least so long.
        log: the open segments, in their order.
        closed: the serial of the last segment that left them.
        shared: the roots of all snapshots, deleted ones too, that lie in open segments. Clones may
            need what they lead to.
        snapshots: oldest first.
    """

    key: str
    id: str
    family: str
    size_bytes: int
    made_s: int
    phase: Phase = Phase.MAKING
    revision: int = 0
    claimed_bytes: int = 0
    claim_id: str = ""
    limits: Limits = field(default_factory=Limits)
    attachments: tuple[Attachment, ...] = ()
    generation: int = 0
    owner: str = ""
    writer: str = ""
    boot: str = ""
    watermark: str = ""
    root: int = 0
    position: int = 0
    synced: int = 0
    log: tuple[Listing, ...] = ()
    closed: int = -1
    shared: tuple[int, ...] = ()
    snapshots: tuple[Snapshot, ...] = ()
    encryption: Encryption | None = None

    @property
    def ref(self) -> Ref:
        """What names it."""
        return Ref(self.key, self.id)

    @property
    def name(self) -> str:
        """What people call it."""
        return name_of(self.key)

    @property
    def writing(self) -> list[Attachment]:
        """The attachments that may write."""
        return [one for one in self.attachments if not one.is_read_only]

    @property
    def fragile(self) -> list[Attachment]:
        """The attachments that must end if writes are lost that no majority had."""
        return [one for one in self.attachments if not one.has_failover]

    @property
    def roots(self) -> set[int]:
        """All stored roots."""
        return {self.root, *(one.root or 0 for one in self.snapshots)} - {0}

    @property
    def sealed(self) -> tuple[Listing, ...]:
        """The open segments that the root covers. Any node can close them."""
        for count, one in enumerate(self.log):
            if one.span is None or one.span[1] > self.position:
                return self.log[:count]
        return self.log

    @property
    def unsealed(self) -> tuple[Listing, ...]:
        """The segments that may have entries behind the root."""
        return self.log[len(self.sealed) :]

    @property
    def is_exposed(self) -> bool:
        """Whether its writer may have answered writes that no other node has."""
        return bool(self.writer) and not all(one.span for one in self.log)

    @property
    def is_rooted(self) -> bool:
        """Whether the roots tell all, so that nobody has to read the log."""
        return not self.unsealed and all(one.root is not None for one in self.snapshots)

    def snapshot(self, name: str) -> Snapshot:
        """Return a snapshot.

        Raises:
            MissingError: there is none of this name.
        """
        found = next((one for one in self.snapshots if one.name == name), None)
        if found is None:
            raise MissingError(f"{self.name} has no snapshot {name!r}")
        return found

    def with_snapshot(self, new: Snapshot) -> Register:
        """Add a snapshot, unless that is done.

        Raises:
            VolumeError: its name is taken, or there are too many.
        """
        if any(one.id == new.id for one in self.snapshots):
            return self
        if any(one.name == new.name for one in self.snapshots):
            raise ExistsError(f"{self.name} has a snapshot {new.name!r} already")
        if len(self.snapshots) >= SNAPSHOTS_MAX:
            raise VolumeError(f"{self.name} has {SNAPSHOTS_MAX} snapshots, and takes no more")
        return replace(self, snapshots=(*self.snapshots, new))._sharing()

    def without_snapshot(self, id_: str) -> Register:
        """Remove a snapshot, if it is there."""
        return replace(self, snapshots=tuple(one for one in self.snapshots if one.id != id_))

    def with_attachment(self, new: Attachment, *, is_alone: bool) -> Register:
        """Add an attachment, unless it repeats one.

        Raises:
            VolumeError: another one is in its way, or there are too many.
        """
        if any(map(new.repeats, self.attachments)):
            return self
        for old in self.attachments:
            where = "with failover" if old.has_failover else f"on node {old.node}"
            obstacle = f"{self.name} is attached as {old.name!r} {where}"
            if old.name == new.name or (is_alone and not old.is_read_only):
                raise InUseError(obstacle)
            if old.excludes(new) or new.excludes(old):
                raise InUseError(f"{obstacle}; beside failover, every writer needs failover")
        if len(self.attachments) >= ATTACHMENTS_MAX:
            raise VolumeError(f"{self.name} has {ATTACHMENTS_MAX} attachments already")
        return replace(self, attachments=(*self.attachments, new))

    def without_attachments(self, tokens: Collection[str]) -> Register:
        """End attachments."""
        kept = tuple(one for one in self.attachments if one.token not in tokens)
        return replace(self, attachments=kept)

    def without_claim(self) -> Register:
        """Release the quota that a resize has claimed."""
        return replace(self, claimed_bytes=0, claim_id="")

    def with_listing(self, new: Listing) -> Register:
        """Add a segment to the log, or give it other copies."""
        if new.serial <= self.closed:
            return self
        log = {one.serial: one for one in self.log}
        log[new.serial] = replace(log.get(new.serial, new), copies=new.copies)
        return replace(self, log=tuple(log.values()))

    def with_spans(self, spans: Mapping[int, tuple[int, int]], synced: int) -> Register:
        """Note where segments, by their serials, have ended, and how far the log is synced."""
        log = (
            replace(one, span=spans[one.serial]) if one.serial in spans and not one.span else one
            for one in self.log
        )
        return replace(self, log=tuple(log), synced=max(self.synced, synced))

    def with_root(self, root: int, made_at: int, position: int) -> Register:
        """Store a root whose pages are synced.

        Args:
            made_at: the position at which it was frozen; snapshots that were made there get it.
            position: up to which nothing changed it.
        """
        snapshots = (
            replace(one, root=root) if one.root is None and one.position == made_at else one
            for one in self.snapshots
        )
        return replace(self, root=root, position=position, snapshots=tuple(snapshots))._sharing()

    def closed_through(self, serial: int) -> Register:
        """Forget the open segments up to one, which are objects now."""
        log = tuple(one for one in self.log if one.serial > serial)
        return replace(self, log=log, closed=max(self.closed, serial))._sharing()

    def _sharing(self) -> Register:
        numbers = {one.number for one in self.log}
        roots = {*self.shared, *(one.root or 0 for one in self.snapshots)}
        shared = sorted(one for one in roots if Place.of(one).segment in numbers)
        return replace(self, shared=tuple(shared))

    def released(self) -> Register:
        """Let any node open it."""
        return replace(self.without_writer(), generation=self.generation + 1, owner="")

    def without_writer(self) -> Register:
        """Forget who wrote last."""
        return replace(self, writer="", boot="", watermark="")

    def reset(self, root: int) -> Register:
        """Drop what the log has behind the root, and begin anew at another.

        Raises:
            InUseError: somebody is attached, or a snapshot needs the log.
        """
        if self.attachments:
            raise InUseError(f"{self.name} is attached; detach it first")
        if any(one.root is None for one in self.snapshots):
            raise InUseError(f"somebody makes a snapshot of {self.name}; try again")
        log = tuple(replace(one, span=(self.position, self.position)) for one in self.log)
        return replace(self.released(), root=root, synced=self.position, log=log)


Change = Callable[[Register], Register]


@dataclass(frozen=True, slots=True)
class Base:
    """The raw image that a family began with; see `storage.volume.segments.base`.

    Attributes:
        origin: where it lies, until it is given back.
    """

    size_bytes: int
    etag: str
    origin: Origin | None


@dataclass(frozen=True, slots=True)
class Family:
    """Volumes that descend from one by cloning. They number their segments together.

    Attributes:
        members: id → key, oldest first. A family without any has ended.
        serial: the next that a segment gets.
        joins: grows whenever a member has taken a root of another.
        revision: grows with each change.
        base: what its first member began with; None for zeroes.
    """

    members: dict[str, str] = field(default_factory=dict)
    serial: int = 0
    joins: int = 0
    revision: int = 0
    base: Base | None = None


@dataclass(frozen=True, slots=True)
class Pool:
    """The settings of a name space.

    Attributes:
        quota_bytes: limits the sum of its volumes' sizes; 0 for no limit.
        revision: grows with each change.
    """

    quota_bytes: int = 0
    revision: int = 0


def name_of(key: str) -> str:
    """Return the name of a volume without its pool."""
    return key.partition("/")[2]
