"""The API's operations and errors. Each operation is a POST of JSON to `PREFIX` and its name."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Final, NamedTuple

from blake3 import blake3
from pydantic import BaseModel, ConfigDict, Field

from storage.volume import errors
from storage.volume.errors import VolumeError
from storage.volume.model import (
    NAME,
    AttachmentInfo,
    Changes,
    Limits,
    Mode,
    Room,
    Usage,
    VolumeInfo,
)

PREFIX: Final = "/-/volumes/v1/"
DEADLINE_S: Final = 120.0
BODY_BYTES_MAX: Final = 16 * 1024

Name = Annotated[str, Field(pattern=f"^{NAME.pattern}$")]
Bytes = Annotated[int, Field(ge=0, lt=2**53)]


class TokenError(VolumeError):
    """The token is missing, wrong or revoked."""


class ForbiddenError(VolumeError):
    """A token does not allow the request."""


class UnknownOperationError(VolumeError):
    """The path names no operation."""


class MethodError(VolumeError):
    """The HTTP method is wrong."""


class TooLargeError(VolumeError):
    """The request's body is too long."""


STATUSES: Final[Mapping[type, int]] = {
    VolumeError: 400,
    TokenError: 401,
    ForbiddenError: 403,
    errors.MissingError: 404,
    UnknownOperationError: 404,
    MethodError: 405,
    errors.ExistsError: 409,
    errors.InUseError: 409,
    errors.MissingKeyError: 409,
    TooLargeError: 413,
    errors.DamagedError: 500,
    errors.FailedError: 503,
    errors.UnreachableError: 503,
    errors.NoRoomError: 507,
}
"""Clients see the name of an error's class as its `kind`."""


class Request(BaseModel):
    """The fields of every request."""

    model_config = ConfigDict(extra="forbid", strict=True)

    pool: Name | None = Field(None, description="If given, it must be the token's pool.")
    request_id: str = Field("", max_length=128, description="Distinguishes equal requests.")

    def arguments(self) -> dict[str, Any]:
        """Return the arguments for `storage.volume.hosting.operations`."""
        # Without defaults, so that a later release with more fields computes the same.
        identity = self.model_dump_json(exclude={"pool"}, exclude_defaults=True)
        fields = self.model_dump(mode="json", exclude={"pool", "request_id"})
        return {**fields, "fingerprint": blake3(identity.encode()).hexdigest(8)}


class VolumeRequest(Request):
    """A request about one volume."""

    name: Name


class CreateRequest(VolumeRequest):
    """Sizes are multiples of 4,096."""

    size_bytes: Bytes
    reserves: bool = Field(False, description="Keep enough space free to write all of it.")
    is_encrypted: bool | None = Field(None, description="By default, as the node is configured.")


class ResizeRequest(VolumeRequest):
    """Clients see the new size when they reconnect."""

    size_bytes: Bytes
    disconnects: bool = Field(False, description="Make them reconnect.")


class SnapshotRequest(Request):
    """Either all of the volumes get the snapshot, or none."""

    names: list[Name]
    snapshot: Name


class StateRequest(VolumeRequest):
    """A request about a volume or one of its snapshots."""

    snapshot: Name | None = None


class CloneRequest(StateRequest):
    """The clone is named `new`."""

    new: Name
    size_bytes: Bytes = Field(0, description="By default, the size of the source.")
    encrypts: bool | None = Field(None, description="Encrypt the clone of a plain volume.")


class RevertRequest(VolumeRequest):
    """Writes after the snapshot are lost."""

    snapshot: Name


class DiffRequest(VolumeRequest):
    """For the next page, pass the result's `next_offset` as `offset`."""

    base: Name
    snapshot: Name
    offset: Bytes = 0


class DetachRequest(VolumeRequest):
    """It succeeds if there is no such attachment."""

    attachment: Name


class AttachRequest(VolumeRequest):
    """The attachment has failover. While it lasts, repeating its name returns it."""

    attachment: Name
    mode: Mode = Mode.ALONE
    is_read_only: bool = False


class LimitRequest(VolumeRequest):
    """Omitted limits are removed."""

    limits: Limits


class Operation(NamedTuple):
    """An operation of the API.

    Attributes:
        method: its name in `storage.volume.hosting.operations`, if that differs.
        fixed: arguments of that method which callers cannot choose.
    """

    summary: str
    request: type[Request]
    result: Any
    method: str = ""
    fixed: Mapping[str, object] = {}


READS: Final[Mapping[str, Operation]] = {
    "list": Operation("List the pool's volumes.", Request, list[VolumeInfo], "volumes"),
    "capacity": Operation("Show the free space and the pool's quota.", Request, Room, "room"),
    "get": Operation("Show a volume.", VolumeRequest, VolumeInfo),
    "usage": Operation('Measure a volume ("") and its snapshots.', VolumeRequest, dict[str, Usage]),
    "is_reserved": Operation("Check a volume's reservation, if any.", VolumeRequest, bool | None),
    "diff": Operation("List the ranges that differ between two snapshots.", DiffRequest, Changes),
}
OPERATIONS: Final[Mapping[str, Operation]] = {
    **READS,
    "create": Operation("Create a volume.", CreateRequest, VolumeInfo, fixed={"origin": None}),
    "resize": Operation("Extend a volume.", ResizeRequest, VolumeInfo),
    "snapshot": Operation(
        "Snapshot volumes at one moment.", SnapshotRequest, list[VolumeInfo], "snapshot_together"
    ),
    "clone": Operation("Clone a volume or snapshot.", CloneRequest, VolumeInfo, fixed={"into": ""}),
    "revert": Operation(
        "Revert a detached volume.", RevertRequest, VolumeInfo, fixed={"source": None}
    ),
    "limit": Operation("Replace a volume's I/O limits.", LimitRequest, VolumeInfo),
    "attach": Operation(
        "Serve a volume on every node, over NBD with TLS.",
        AttachRequest,
        AttachmentInfo,
        fixed={"is_remote": True, "has_failover": True},
    ),
    "detach": Operation("End an attachment, and fence its clients.", DetachRequest, VolumeInfo),
    "delete": Operation("Delete a snapshot, or a volume that has none.", StateRequest, None),
    "delete_with_snapshots": Operation("Delete a volume and its snapshots.", VolumeRequest, None),
}
