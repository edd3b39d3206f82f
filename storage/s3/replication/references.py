"""Replication of symlinks and dynamic large objects, whose data can change without a new version.

Nothing marks the last segment of a dynamic large object. So one that is still growing waits, and
the ETag of what was sent is recorded: the status is COMPLETED only while the data has that ETag.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from storage.model.container import ContainerRecord
from storage.model.link import OBJECT_MANIFEST, STATIC_LARGE, TARGET
from storage.model.object import ObjectRecord
from storage.model.timestamp import milliseconds
from storage.proxy.content.access import AccountAccess, BrokenReferenceError
from storage.proxy.content.reading import ObjectContent, content_of
from storage.proxy.engine import Engine
from storage.s3.attributes.etags import s3_etag
from storage.s3.events.task import TaskDeclinedError
from storage.s3.marks import REPLICA, REPLICATED, REPLICATED_ETAG, REPLICATION_STATUS
from storage.s3.replication.progress import noting_failure

QUIET_S: Final = 300
"""How long a manifest that precedes its segments waits for another one."""


async def content_to_send(
    engine: Engine, bucket: ContainerRecord, record: ObjectRecord, now_s: float
) -> ObjectContent:
    """Return the data of a version.

    Raises:
        TaskDeclinedError: more segments may follow.
        BrokenReferenceError: its target or segments are missing, or may not be read.
    """
    content = await content_of(engine, bucket, record, AccountAccess(engine, bucket))
    if content.joined is None:
        return content
    segments, written = content.joined.segments, content.record.written
    latest = max((segment.written for segment in segments), default=written)
    if latest >= written and now_s < milliseconds(latest) / 1000 + QUIET_S:
        current = await engine.object(bucket, record.name)
        if current is not None and current.write_id == record.write_id:  # or newer ones would wait
            raise TaskDeclinedError(f"the segments of {record.name} are still being written")
    if not segments:
        raise BrokenReferenceError(f"the dynamic large object {record.name} has no segments")
    return content


def with_sent_etag(system: Mapping[str, str], data: ObjectRecord) -> Mapping[str, str]:
    """Return a version's system metadata with the ETag that its first destination received."""
    if REPLICATED in system or not _is_reference(system):
        return system
    return {**system, REPLICATED_ETAG: s3_etag(data.etag, data.system)}


def with_current_status(system: Mapping[str, str], etag: str) -> Mapping[str, str]:
    """Return a version's system metadata, with FAILED if its data is not what was sent.

    0.3.0 recorded no ETag, and sent no data.
    """
    is_completed = system.get(REPLICATION_STATUS) == "COMPLETED"
    if is_completed and _is_reference(system) and system.get(REPLICATED_ETAG) != etag:
        return noting_failure(system)
    return system


def with_status_of(reference: ObjectRecord, data: ObjectRecord) -> ObjectRecord:
    """Return the record of a reference's data, with the replication status of the reference."""
    marks = (REPLICA, REPLICATION_STATUS)
    own = with_current_status(reference.system, s3_etag(data.etag, data.system))
    system = {key: value for key, value in data.system.items() if key not in marks}
    return data._replace(system=system | {key: own[key] for key in marks if key in own})


def _is_reference(system: Mapping[str, str]) -> bool:
    return TARGET in system or (OBJECT_MANIFEST in system and STATIC_LARGE not in system)
