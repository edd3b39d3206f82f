"""Events: what happened to an object, for those who subscribed to it.

Front doors store the reason for their writes in `occasion`. Whoever writes the record makes the
event from it. A write without such a reason has an event too: its kind follows from the record.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import NamedTuple

from atoll.log import request_id
from storage.model.container import ContainerRecord
from storage.model.imports import source_version
from storage.model.object import ObjectRecord, State

WATCHED = "x-s3-watched-until"
"""In a container's metadata: the end of its watchers' lease, in seconds since 1970."""
LISTENERS = ("x-s3-config-notification", "x-s3-config-replication", "x-container-sync-to", WATCHED)
"""Names in a container's metadata which say that somebody wants its events."""

_VERSIONING = "x-s3-versioning"
_CREATIONS = {
    "PostObject": "Post",
    "CopyObject": "Copy",
    "CompleteMultipartUpload": "CompleteMultipartUpload",
}
_CHANGES = {
    "Transition": "LifecycleTransition",
    "PutObjectTagging": "ObjectTagging:Put",
    "DeleteObjectTagging": "ObjectTagging:Delete",
    "PutObjectAcl": "ObjectAcl:Put",
    "PutObjectRetention": "ObjectRetention:Put",
    "PutObjectLegalHold": "ObjectLegalHold:Put",
    "UpdateObjectMetadata": "ObjectMetadata:Put",
}
"""The last two are not in S3. Notifications cannot ask for them, but other clusters need them."""


class Event(NamedTuple):
    """Something that happened to an object.

    Attributes:
        id: timestamp of the record that caused it. No two events of a name share it, and it gives
            their order.
        kind: the name that S3 has for it: "ObjectCreated:Put"; empty if S3 has none.
        account: storage account.
        container: name of the container.
        version: in hexadecimal, or `null`; empty if no versions are kept.
        size_bytes: the size of the object; 0 if it was deleted.
        etag: the ETag of the object; empty if it was deleted.
        requester: the user who sent the request; empty for anonymous users and for the system.
        source: address that the request came from.
    """

    id: bytes
    kind: str
    account: str
    container: str
    container_id: bytes
    name: str
    version: str
    size_bytes: int
    etag: str
    requester: str
    source: str
    request_id: str


class Occasion(NamedTuple):
    """The reason for a write.

    Attributes:
        operation: as S3 calls it.
        requester: the user who sent the request.
        source: address that the request came from.
        request_id: the id of the request; the occasion is not valid for writes of other requests.
        is_reseller: whether the user sets the quotas of accounts and is therefore exempt from them.
    """

    operation: str = ""
    requester: str = ""
    source: str = ""
    request_id: str = ""
    is_reseller: bool = False


EXPIRATION = Occasion("Expiration")
"""For a deletion by a lifecycle rule, or by the object's own expiry."""

TRANSITION = Occasion("Transition")
"""For a change of the storage class by a lifecycle rule."""

_UNKNOWN = Occasion()
occasion: ContextVar[Occasion] = ContextVar("occasion", default=_UNKNOWN)
"""The reason for this task's writes."""


def occasion_now() -> Occasion:
    """Return the reason for this task's writes; a reason from an earlier request is ignored."""
    known = occasion.get()
    return _UNKNOWN if known.request_id and known.request_id != request_id.get() else known


def has_listeners(container: ContainerRecord) -> bool:
    """Tell whether anybody wants the events of a container."""
    metadata = container.metadata
    is_wanted = any(name in metadata and metadata[name][0] != "" for name in LISTENERS)
    return is_wanted and not container.is_read_only  # the primary site reports them


def event_of(
    container: ContainerRecord, record: ObjectRecord, *, is_change: bool = False
) -> Event | None:
    """Return the event that a record causes; None for a change that has no event.

    Args:
        record: as it is written.
        is_change: whether only its metadata is replaced.
    """
    known = occasion_now()
    kind = _kind_of(record, known.operation, is_change=is_change)
    if kind is None:
        return None
    version = "null" if record.is_null else source_version(record) or record.write_id.hex()
    return Event(
        record.changed,
        kind,
        record.account,
        record.container,
        container.id,
        record.name,
        version if _VERSIONING in container.metadata else "",
        record.size_bytes if record.is_data else 0,
        record.etag if record.is_data else "",
        known.requester,
        known.source,
        known.request_id,
    )


def _kind_of(record: ObjectRecord, operation: str, *, is_change: bool) -> str | None:
    if is_change:
        return _CHANGES.get(operation)
    if record.is_data:
        return f"ObjectCreated:{_CREATIONS.get(operation, 'Put')}"
    what = "LifecycleExpiration" if operation == EXPIRATION.operation else "ObjectRemoved"
    return f"{what}:{'Delete' if record.state == State.TOMBSTONE else 'DeleteMarkerCreated'}"
