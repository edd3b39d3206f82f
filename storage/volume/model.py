"""What users of volumes ask for and are told."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple

NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
"""Of pools, volumes, snapshots, attachments and backups: URIs and shells take it as it is."""
DEFAULT_POOL: Final = "default"
"""A pool is a name space of volumes. This is the one of `atoll volume`."""
CINDER_POOL: Final = "cinder"
"""The disks of the volume service's `store` back end."""
SCRATCH_POOL: Final = "scratch"
"""Of volumes that a command needs while it runs. They are deleted when nobody is connected."""
TEMPORARY_POOLS: Final = (SCRATCH_POOL, "rehearsal")
"""The second is that of earlier versions."""
DEFAULT_ATTACHMENT: Final = "default"
FAILOVER_TLS_NAME: Final = "volumes.atoll.internal"
"""Every node's certificate for failover attachments has it, so clients can use any address."""


class Mode(StrEnum):
    """What a new attachment does about others that write."""

    ALONE = "alone"
    """It is refused."""
    BESIDE = "beside"
    """All see the same bytes, as the two ends of a live migration must."""
    TAKE_OVER = "take-over"
    """They end, even if their node does not answer."""


class Origin(NamedTuple):
    """A raw image in the account of a service, which deletes it by `storage.volume.loans`."""

    service: str
    container: str
    name: str


@dataclass(frozen=True, slots=True)
class Rate:
    """A token bucket.

    Attributes:
        per_s: the sustained rate; 0 for no limit.
        burst: how much may be saved up and used at once; 0 for the amount of one second.
    """

    per_s: int = 0
    burst: int = 0


@dataclass(frozen=True, slots=True)
class Limits:
    """The quality of service of a volume, for all of its clients together."""

    total_iops: Rate = Rate()
    read_iops: Rate = Rate()
    write_iops: Rate = Rate()
    total_bytes: Rate = Rate()
    read_bytes: Rate = Rate()
    write_bytes: Rate = Rate()


@dataclass(frozen=True, slots=True)
class AttachmentInfo:
    """An attachment.

    Attributes:
        name: as its maker chose it.
        node: the address of the node that serves it.
        is_read_only: whether writes are refused.
        export: its name in NBD. It holds a secret, and is refused for ever once it has ended.
        socket: the path of the Unix socket; None if another node serves it.
        uri: for clients of NBD; None if another node serves it.
        clients: how many are connected to the node that was asked.
        has_failover: whether every node serves it. Then `node` is that of its last writer.
        addresses: "HOST:PORT" of each node that responds; with failover, but not in listings.
        authority: the certificate that its clients must trust, as PEM; likewise.
    """

    name: str
    node: str
    is_read_only: bool
    export: str
    socket: str | None
    uri: str | None
    clients: int = 0
    has_failover: bool = False
    addresses: Sequence[str] = ()
    authority: str = ""


@dataclass(frozen=True, slots=True)
class SnapshotInfo:
    """A snapshot. The owner of the data folder can read its `uri` without an attachment."""

    name: str
    size_bytes: int
    made_s: int
    uri: str


@dataclass(frozen=True, slots=True)
class VolumeInfo:
    """A volume. `clients` counts the connections to the node that was asked."""

    name: str
    size_bytes: int
    clients: int
    attachments: tuple[AttachmentInfo, ...]
    snapshots: tuple[SnapshotInfo, ...]
    limits: Limits
    is_encrypted: bool = False


@dataclass(frozen=True, slots=True)
class ChangedRange:
    """Bytes that were written between two snapshots, or that became a hole and read as zeroes."""

    offset: int
    size_bytes: int
    is_hole: bool

    def append_to(self, ranges: list[ChangedRange]) -> None:
        """Append it to a list, merging it with the last range if it continues that."""
        last = ranges[-1] if ranges else None
        if last and last.offset + last.size_bytes == self.offset and last.is_hole == self.is_hole:
            ranges[-1] = ChangedRange(last.offset, last.size_bytes + self.size_bytes, self.is_hole)
        else:
            ranges.append(self)


@dataclass(frozen=True, slots=True)
class Changes:
    """A page of changed ranges, in order. The last page has no `next_offset`."""

    ranges: list[ChangedRange]
    next_offset: int | None


@dataclass(frozen=True, slots=True)
class Usage:
    """The exact bytes of data in a volume or snapshot, in one copy.

    Attributes:
        used_bytes: written and not trimmed.
        unique_bytes: shared with no other volume or snapshot; deleting it frees these.
        open_bytes: the size of a volume's open segments, which are allocated whole.
    """

    used_bytes: int
    unique_bytes: int
    open_bytes: int = 0


@dataclass(frozen=True, slots=True)
class Finding:
    """One result of salvaging a volume.

    Attributes:
        kind: "repaired", "lost", or "failed" if the volume could not be checked or salvaged.
        volume: "POOL/NAME".
    """

    kind: str
    volume: str
    message: str


@dataclass(frozen=True, slots=True)
class Room:
    """The room of a pool.

    Attributes:
        free_bytes: how much more guests can write to the devices that answer, without
            `reserved_bytes`.
        stored_bytes: what the closed segments of all pools take, in one copy.
        provisioned_bytes: the sum of the sizes of the pool's volumes.
        quota_bytes: the limit of that sum; 0 for none.
        open_bytes: what the open segments of the pool's volumes take, in one copy.
        reserved_bytes: what is kept free for the reserved volumes of all pools.
    """

    free_bytes: int
    stored_bytes: int
    provisioned_bytes: int
    quota_bytes: int
    open_bytes: int = 0
    reserved_bytes: int = 0
