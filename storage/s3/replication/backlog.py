"""Finds the versions of an object that must reach a destination before a given one.

A keeper sees only the events on its node's devices, so it misses some after an outage, a ring
change or a policy move. If it sent a newer version first, another Atoll would refuse the older
ones, and any other store would make them current. So the order comes from the object's history.
"""

from __future__ import annotations

from storage.model.container import ContainerRecord
from storage.model.object import ObjectRecord
from storage.model.version_rows import VersionQuery
from storage.proxy.engine import Engine
from storage.s3.attributes.tags import TAGS
from storage.s3.configuration import POINTER, pointer_of
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.marks import REPLICATION_STATUS
from storage.s3.replication.configuration import REPLICATION
from storage.s3.replication.progress import sent_to

PAGE = 8
"""Small, because the previous version has usually been sent."""


def is_unsent(bucket: ContainerRecord, record: ObjectRecord, arn: str) -> bool:
    """Return whether a version was written under replication rules, and has no outcome yet."""
    status = record.system.get(REPLICATION_STATUS)
    if status is None:  # Swift's writes get none
        return record.created.hex() > pointer_of(bucket, REPLICATION)
    return status == "PENDING" and arn not in sent_to(record.system)


def is_awaited(bucket: ContainerRecord, record: ObjectRecord, arn: str) -> bool:
    """Return whether newer versions wait for one: not if it has failed, or got its tags later."""
    is_tagged_later = REPLICATION_STATUS not in record.system and TAGS in record.system
    return is_unsent(bucket, record, arn) and not is_tagged_later


async def unsent_before(
    engine: Engine, bucket: ContainerRecord, record: ObjectRecord, arn: str
) -> list[bytes]:
    """Return the versions between the last one that was sent and a record, oldest first."""
    name, marker = record.name, record.version_id
    unsent: list[bytes] = []
    while True:
        page = await engine.list_versions(bucket, VersionQuery(PAGE, name, marker, name))
        versions = [entry.version for entry in page if entry.name == name]
        for marker in versions:
            older = await engine.object(bucket, name, marker)
            if older is None or not older.is_data:
                continue
            if not is_unsent(bucket, older, arn):
                return unsent[::-1]
            unsent.append(marker)
        if len(versions) < PAGE:
            return unsent[::-1]


async def is_replaced(
    engine: Engine, bucket: ContainerRecord, record: ObjectRecord, arn: str
) -> bool:
    """Return whether a newer version than a record was sent to a destination."""
    name, query = record.name, VersionQuery(PAGE, prefix=record.name)
    while page := await engine.list_versions(bucket, query):
        for entry in page:
            if entry.name != name or entry.version == record.version_id:
                return False
            newer = await engine.object(bucket, name, entry.version)
            if newer is not None and arn in sent_to(newer.system):
                return newer.created > record.created  # the record may not be listed yet
        query = VersionQuery(PAGE, name, page[-1].version, name)
    return False


async def only_markers_follow(
    engine: Engine, bucket: ContainerRecord, marker: ObjectRecord
) -> bool:
    """Return whether all versions after a delete marker are markers too; False if in doubt."""
    if POINTER + LIFECYCLE in bucket.metadata:  # the name stays when the rules are deleted
        return False  # a rule may have removed a version in between, whose replica must stay
    for entry in await engine.list_versions(bucket, VersionQuery(PAGE, prefix=marker.name)):
        if entry.name != marker.name or not entry.is_delete_marker:
            return False
        if entry.version == marker.version_id:
            return True
    return False
