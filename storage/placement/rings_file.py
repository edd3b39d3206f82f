"""The file that holds all rings of a cluster, and the state of a change between two sets of rings.

It contains everything that decides on placement. So a crash between two writes cannot leave a
mixture of old and new rings. It begins with magic, format version and epoch, and ends with a BLAKE3
of everything before; in between is msgpack.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from pathlib import Path

import msgpack
from blake3 import blake3

from atoll.errors import RefusedError
from atoll.world import Disk, FileTooLargeError, read_file
from storage.placement.change_request import ChangeRequest

FILE_NAME = "cluster.rings"
FORMAT_VERSION = 2
"""Version 2 adds the queue. Version 1 is written as long as the queue is unused."""
FILE_SIZE_BYTES_MAX = 1 << 30
_MAGIC = b"ATOLRNGS"
_HEADER = struct.Struct("<8sHQ")
_CHECKSUM_SIZE_BYTES = 32


class Stage(IntEnum):
    """How far a change of the rings has come; see `storage.node.change`."""

    REST = 0
    FILLING = 1
    JOINING = 2
    FENCED = 3
    PROVING = 4
    LEAVING = 5
    SEALED = 6
    EMPTYING = 7


@dataclass(frozen=True, slots=True, kw_only=True)
class RingsFile:
    """Everything that decides where a cluster's data lies.

    Attributes:
        cluster_id: the id of the cluster; empty if the rings never changed.
        epoch: grows by one with each step of each change; the highest one is valid.
        floor: requests that use an older epoch are refused.
        joined: how many newcomers of each partition have a vote already.
        left: how many of the leavers of each partition have lost their vote already.
        rings: ring files by name; they say who votes.
        other: during a change, the ring files that the cluster is moving to, or comes from.
        policies: the file of storage policies.
        nodes: each node's number, by the address at which other nodes reach it.
        queue: the changes that start after the running one, in this order.
        dequeued: the epoch that identifies the last queued change that has started.
    """

    cluster_id: str = ""
    epoch: int = 0
    floor: int = 0
    stage: Stage = Stage.REST
    joined: int = 0
    left: int = 0
    rings: Mapping[str, bytes]
    other: Mapping[str, bytes] = field(default_factory=dict)
    policies: bytes = b""
    nodes: Mapping[str, int] = field(default_factory=dict)
    queue: tuple[ChangeRequest, ...] = ()
    dequeued: int = 0

    @property
    def is_busy(self) -> bool:
        """Whether a change is running or queued."""
        return self.stage is not Stage.REST or bool(self.queue)

    def dump(self) -> bytes:
        """Return the bytes of the file."""
        body = {
            "cluster_id": self.cluster_id,
            "floor": self.floor,
            "stage": int(self.stage),
            "joined": self.joined,
            "left": self.left,
            "rings": dict(self.rings),
            "other": dict(self.other),
            "policies": self.policies,
            "nodes": dict(self.nodes),
        }
        version = FORMAT_VERSION if self.queue or self.dequeued else 1
        if version > 1:
            body |= {"queue": [one.dump() for one in self.queue], "dequeued": self.dequeued}
        packed: bytes = msgpack.packb(body)
        content = _HEADER.pack(_MAGIC, version, self.epoch) + packed
        return content + blake3(content).digest()

    @classmethod
    def load(cls, data: bytes) -> RingsFile:
        """Parse the bytes of a file.

        Raises:
            RefusedError: it is not such a file, is cut short or damaged, or has an unknown version.
        """
        epoch = _epoch(data)
        content = data[:-_CHECKSUM_SIZE_BYTES]
        if blake3(content).digest() != data[-_CHECKSUM_SIZE_BYTES:]:
            raise RefusedError("damaged or cut short: its checksum differs")
        try:
            body = msgpack.unpackb(content[_HEADER.size :])
            body["queue"] = tuple(map(ChangeRequest.load, body.get("queue", ())))
            return cls(epoch=epoch, **{**body, "stage": Stage(body["stage"])})
        except (ValueError, TypeError, KeyError) as error:
            raise RefusedError(f"damaged: {error}") from error


def _epoch(data: bytes) -> int:
    if len(data) < _HEADER.size or not data.startswith(_MAGIC):
        raise RefusedError("not a file of rings, or cut short")
    _, version, epoch = _HEADER.unpack_from(data)
    if not 1 <= version <= FORMAT_VERSION:
        raise RefusedError(f"format version {version}, this program knows {FORMAT_VERSION}")
    return int(epoch)


def read_rings_file(disk: Disk, folder: Path) -> RingsFile | None:
    """Return the rings of a node, or None if its rings never changed.

    Raises:
        RefusedError: the file is damaged.
    """
    path = folder / FILE_NAME
    try:
        return RingsFile.load(read_file(disk, path, FILE_SIZE_BYTES_MAX))
    except FileNotFoundError:
        return None
    except (FileTooLargeError, RefusedError) as error:
        raise RefusedError(f"{path}: {error}") from error


def read_epoch(disk: Disk, folder: Path) -> int:
    """Return the epoch of a node's rings; cheap: it reads only the file's header.

    Raises:
        RefusedError: the file is damaged.
    """
    try:
        file = disk.open(folder / FILE_NAME)
    except FileNotFoundError:
        return 0
    try:
        head = bytearray(_HEADER.size)
        file.read_into(head, 0)
        return _epoch(bytes(head))
    finally:
        file.close()
