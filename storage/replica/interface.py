"""The interface of a replica, which is one device, on this node or on another.

`storage.replica.local.LocalReplica` implements it for a device of this node, and
`storage.rpc.remote.RemoteReplica` for a device of another node.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from typing import Protocol

from typing_extensions import Buffer

from storage.model.errors import UnavailableError
from storage.model.fragments import Fragment
from storage.model.mutation import Mutation, Outcome
from storage.model.object import Location, ObjectRecord
from storage.replica.reads import Answer, Arguments, Read
from storage.writer.client import GiveUp, OnResult


class ReplicaFailedError(UnavailableError):
    """A replica could not answer: it is unreachable, or its data is damaged.

    If it is the only replica of a name, the request fails with this error.

    Attributes:
        device: its number in the rings.
    """

    def __init__(self, device: int, reason: str) -> None:
        self.device = device
        super().__init__(f"device {device}: {reason}")


class ReadNotOfferedError(ReplicaFailedError):
    """The replica's node runs an older release, which lacks an optional read."""


def is_too_large(error: UnavailableError) -> bool:
    """Return whether a read failed because its answer exceeds the largest message between nodes."""
    # The protocol has no error number for this, but all releases use these words.
    return "bytes is over the limit" in str(error)


class StoredPayload(Protocol):
    """An open payload on one device."""

    async def read_blocks(self, first_block: int, count: int) -> memoryview:
        """Return up to 16 verified blocks, fewer at the payload's end. The buffer is never reused.

        Raises:
            ReplicaFailedError: the disk failed; the payload may be intact.
            PayloadDamagedError: a block is not what was written.
        """

    def close(self) -> None:
        """Close the payload."""


class UploadMode(IntEnum):
    """What a device does with a payload besides storing it. The numbers are sent to other nodes."""

    HASHED = 0
    """It computes the BLAKE3, by which the sender verifies a copy. It is `UNCACHED` too."""
    PLAIN = 1
    """It keeps the payload in the page cache while memory is free."""
    UNCACHED = 2
    """It may bypass the page cache, which saves CPU time and makes the first read slower."""


class Upload(Protocol):
    """A payload that is being written to one device."""

    async def write(self, data: Buffer) -> None:
        """Append data, which must never change afterwards: it may be sent or written later.

        Raises:
            DiskFullError: no room.
            DiskError: the disk failed.
        """

    async def drain(self) -> None:
        """Wait until the device has written all data; raises as `write`. On cancel: no effect."""

    async def publish(
        self, description: dict[str, str], last: Buffer = b""
    ) -> tuple[Location, bytes]:
        """Append the last data, and make the payload durable under its final name.

        Returns:
            Its location and its BLAKE3, which may be empty unless the mode is `HASHED`.

        Raises:
            DiskFullError: no room.
            DiskError: the disk failed.
        """

    def abandon(self) -> None:
        """Discard the payload; nothing of it remains."""


class Replica(Protocol):
    """One device. Every read raises ReplicaFailedError if the device cannot answer."""

    @property
    def number(self) -> int:
        """The device's id in the rings."""

    @property
    def is_local(self) -> bool:
        """Whether a request costs no more than reading an index."""

    @property
    def is_reachable(self) -> bool:
        """Whether it is likely to answer."""

    @property
    def has_mail(self) -> bool:
        """Whether a message to its node is about to be sent, to which a request can be added."""

    async def read(self, what: Read[Answer, *Arguments], *arguments: *Arguments) -> Answer:
        """Answer one of `storage.replica.reads` from the device's index."""

    async def inline_payload(self, record: ObjectRecord) -> bytes:
        """Return a payload that is stored in the index.

        Raises:
            PayloadDamagedError: it is not what was written.
            FileNotFoundError: it is gone.
        """

    async def open_payload(self, record: ObjectRecord) -> StoredPayload:
        """Open a payload that is stored in a file.

        Raises:
            PayloadDamagedError: it is not what was written.
            FileNotFoundError: it is gone.
        """

    async def open_fragment(
        self, prefix: bytes, write_id: bytes, number: int, blocks: int = 0
    ) -> StoredPayload:
        """Open the archive of a fragment. Another node sends its first `blocks` at once.

        Raises:
            PayloadDamagedError: it is not what was written, or is missing although the index names
                it.
            FileNotFoundError: the device has no such fragment, or knows already that it is damaged.
        """

    async def create_payload(self, write_id: bytes, mode: UploadMode = UploadMode.HASHED) -> Upload:
        """Begin a payload file, named by a write id or by `fragments.file_name`.

        Raises:
            ReplicaFailedError: the device takes no uploads.
            DiskFullError: no room.
            DiskError: the disk failed.
        """

    async def put_fragment(
        self, fragment: Fragment, description: dict[str, str], archive: Buffer, deadline_s: float
    ) -> None:
        """Store a whole fragment with one request; see `storage.replica.fragment_upload`."""

    async def take(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Store what other replicas hold. This is not a vote. Raises the errors of `commit`."""

    async def commit(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Apply a group of mutations; return once it is durable.

        Raises:
            DeviceUnavailableError: it was not sent.
            OutcomeUnknownError: it was sent, but not answered in time.
        """

    def start_commit(
        self, group: Sequence[Mutation], deadline_s: float, on_result: OnResult
    ) -> GiveUp | None:
        """Do what `commit` does, without a task that waits; `on_result` is called later.

        Returns:
            None if the group cannot be sent immediately. The caller then uses `commit`, which waits
            or reports the reason.
        """


class NearReplica(Replica, Protocol):
    """A device of this node."""

    async def commit_each(
        self, groups: Sequence[Sequence[Mutation]], deadline_s: float
    ) -> list[list[Outcome]]:
        """Apply groups independently of each other, as `commit` does; they share the cost."""
