"""Creates, lists, describes and deletes buckets, and sets their quota and default retention."""

from __future__ import annotations

import json
from collections.abc import Awaitable
from contextlib import aclosing
from typing import Any, Final, NamedTuple, TypeVar

from atoll.aws.s3_client import ListedObject, RemoteS3Error, Strings
from atoll.aws.xml import Content, document
from atoll.concurrency import gather
from storage.buckets.access import read_access
from storage.buckets.bucket import Bucket, root_of
from storage.buckets.connection import Connection
from storage.buckets.keep_deleted import read_protection, set_versioning
from storage.s3.bucket_details import DETAILS, OBJECTS, SIZE_BYTES

DELETIONS_PER_BATCH: Final = 1000
_LOCK: Final = "ObjectLockConfiguration"
T = TypeVar("T")


class Retention(NamedTuple):
    """How long object lock protects a new version.

    Attributes:
        mode: GOVERNANCE or COMPLIANCE; empty if versions are locked only on request.
    """

    mode: str = ""
    days: int = 0


async def create_bucket(bucket: Bucket, *, with_lock: bool = False) -> bool:
    """Create a bucket; return False if the caller has it already."""
    try:
        await bucket.request("GET", query={"versioning": ""})  # in us-east-1, a PUT would not tell
        return False
    except RemoteS3Error as error:
        if error.code not in ("NoSuchBucket", "AccessDenied"):
            raise
    headers = {"x-amz-bucket-object-lock-enabled": "true"} if with_lock else {}
    try:
        await bucket.request("PUT", headers=headers)
    except RemoteS3Error as error:
        if error.code != "BucketAlreadyOwnedByYou":
            raise
        return False
    return True


async def delete_if_empty(bucket: Bucket) -> bool:
    """Delete a bucket; return False if it has objects or old versions."""
    try:
        await bucket.request("DELETE")
    except RemoteS3Error as error:
        if error.code != "BucketNotEmpty":
            raise
        return False
    return True


async def list_buckets(connection: Connection) -> dict[str, str]:
    """Return the caller's buckets, with their times of creation."""
    buckets: dict[str, str] = {}
    query: Strings = {}
    while True:
        answer = await Bucket(connection, "").request("GET", query=query)
        page = root_of(answer, "ListAllMyBucketsResult")
        for entry in page.find("Buckets") or ():
            buckets[entry.value("Name") or ""] = entry.value("CreationDate") or ""
        if not (token := page.value("ContinuationToken")):
            return buckets
        query = {"continuation-token": token}


async def read_usage(bucket: Bucket) -> dict[str, int | None]:
    """Return the number of objects, and the bytes of all versions; None if they are not shown."""
    answer = await _if_allowed(bucket.request("HEAD", headers={DETAILS: "true"}))
    headers = answer.headers if answer else {}
    fields = {"objects": OBJECTS, "size_bytes": SIZE_BYTES}
    return {
        field: int(headers[name]) if name in headers else None for field, name in fields.items()
    }


async def describe_bucket(connection: Connection, bucket: Bucket) -> dict[str, Any]:
    """Return a bucket's usage and settings, without those that the caller may not read."""
    await bucket.request("GET", query={"location": ""})
    view: dict[str, Any] = {"name": bucket.name, **await read_usage(bucket)}
    if access := await _if_allowed(read_access(bucket)):
        view["access"] = access
    if quota := await _if_allowed(
        connection.admin("GET", "get-bucket-quota", {"bucket": bucket.name})
    ):
        view["quota_bytes"] = json.loads(quota)["size"] or None
    if protection := await _if_allowed(read_protection(bucket)):
        view["versioning"] = protection.versioning.lower() or "off"
        view["keep_deleted_days"] = protection.days
        view["shorter_rules"] = protection.shorter_rules
    if retention := await _if_allowed(_describe_retention(bucket)):
        view |= retention
    return view


async def set_quota(connection: Connection, bucket: Bucket, size_bytes: int) -> None:
    """Limit the bytes of all versions; 0 removes the limit."""
    body = json.dumps({"size": size_bytes}).encode()
    await connection.admin("PUT", "set-bucket-quota", {"bucket": bucket.name}, body)


async def read_retention(bucket: Bucket) -> Retention | None:
    """Return the default retention; None if the bucket has no object lock."""
    stored = await bucket.subresource("object-lock")
    if stored is None:
        return None
    for default in root_of(stored, _LOCK).find("Rule") or ():
        days = int(default.value("Days") or 0) + 365 * int(default.value("Years") or 0)
        return Retention(default.value("Mode") or "", days)
    return Retention()


async def set_retention(bucket: Bucket, retention: Retention) -> None:
    """Enable versioning and object lock, for good, and set the default retention."""
    await set_versioning(bucket, is_on=True)
    default: Content = [("DefaultRetention", [("Mode", retention.mode), ("Days", retention.days)])]
    rule = default if retention.mode else None
    body = document(_LOCK, [("ObjectLockEnabled", "Enabled"), ("Rule", rule)])
    await bucket.request("PUT", query={"object-lock": ""}, body=body)


async def delete_versions(bucket: Bucket) -> None:
    """Delete all versions of all objects, for good. On cancel: some of them are deleted."""

    async def delete(version: ListedObject) -> None:
        await bucket.request("DELETE", version.key, {"versionId": version.version_id})

    batch: list[ListedObject] = []
    async with aclosing(bucket.versions("")) as versions:
        async for version in versions:
            # The newest entry waits, because the listing's next page may begin after it.
            if len(batch) == DELETIONS_PER_BATCH:
                await gather(delete, batch)
                batch.clear()
            batch.append(version)
    await gather(delete, batch)


async def _describe_retention(bucket: Bucket) -> dict[str, object]:
    retention = await read_retention(bucket)
    default = retention._asdict() if retention and retention.mode else None
    return {"object_lock": retention is not None, "retention": default}


async def _if_allowed(reading: Awaitable[T]) -> T | None:
    """Return None if the caller may not read something, or the store is too old to show it."""
    try:
        return await reading
    except RemoteS3Error as error:
        if error.status not in (403, 501):
            raise
        return None
