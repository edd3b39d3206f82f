"""Details that `atoll bucket` needs and S3 lacks. Responses have them only on request."""

from __future__ import annotations

from typing import Final

from atoll.aws.xml import element
from storage.model.link import is_own_segment
from storage.model.object import ObjectRecord
from storage.model.timestamp import ZERO, milliseconds
from storage.proxy.engine import Engine
from storage.s3.configuration import POINTER
from storage.s3.errors import Header
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.request import Request

DETAILS: Final = "x-atoll-details"
"""In a request: asks for the other details."""
OBJECTS: Final = "x-atoll-objects"
SIZE_BYTES: Final = "x-atoll-size-bytes"
NOW_MS: Final = "x-atoll-now-ms"
VERSIONING_CHANGED_MS: Final = "x-atoll-versioning-changed-ms"
LIFECYCLE_CHANGED_MS: Final = "x-atoll-lifecycle-changed-ms"
LIFECYCLE_DAY_S: Final = "x-atoll-lifecycle-day-s"
REFERENCE: Final = "Reference"
"""In a listing of versions: an element that marks symlinks and dynamic large objects."""
TO_ITSELF: Final = "itself"
"""Its value if whatever has the object's name counts as one of the segments."""


async def usage_headers(engine: Engine, request: Request) -> list[Header]:
    """Return, to the bucket's own account, the number of objects and the bytes of all versions."""
    identity, bucket = request.identity, request.existing
    if not request.header(DETAILS.encode()) or not identity or identity.account != bucket.account:
        return []
    counters = await engine.counters(bucket)
    return _headers({OBJECTS: counters.objects, SIZE_BYTES: counters.size_bytes})


def history_headers(engine: Engine, request: Request, day_s: float) -> list[Header]:
    """Return the times from which a client can tell whether versions may have been removed."""
    if not request.header(DETAILS.encode()):
        return []
    bucket = request.existing
    _, lifecycle_changed = bucket.metadata.get(POINTER + LIFECYCLE, ("", ZERO))
    return _headers(
        {
            NOW_MS: milliseconds(engine.clock.now()),
            VERSIONING_CHANGED_MS: milliseconds(bucket.versioned_since),
            LIFECYCLE_CHANGED_MS: milliseconds(lifecycle_changed),
            LIFECYCLE_DAY_S: day_s,
        }
    )


def reference_mark(record: ObjectRecord) -> str:
    """Return the element `REFERENCE` for a symlink or dynamic large object."""
    return element(REFERENCE, TO_ITSELF if is_own_segment(record) else "others")


def _headers(numbers: dict[str, float]) -> list[Header]:
    return [(name.encode(), str(number).encode()) for name, number in numbers.items()]
