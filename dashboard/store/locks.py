"""Reads Object Lock's state, so that pages offer no deletion of a locked object.

S3 would accept such a deletion, but only hide the object behind a delete marker.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from atoll.aws.xml import parse
from atoll.times import parse_time
from atoll.web import HttpError
from dashboard.store.s3 import Bucket, leaves


class Lock(NamedTuple):
    """A lock in force. `until` is empty if there is only a legal hold."""

    mode: str
    until: str
    is_held: bool


async def has_object_lock(bucket: Bucket) -> bool:
    """Return whether the bucket has Object Lock, as far as the user may know."""
    return bool(await _fields(bucket, "", "object-lock", "ObjectLockConfiguration"))


async def find_locks(bucket: Bucket, keys: Iterable[str], now_s: float) -> dict[str, Lock]:
    """Return the locks on the current versions of objects."""
    locks = {}
    for key in keys if await has_object_lock(bucket) else ():
        mode, until, hold = await _read(bucket, key)
        until = until if until and parse_time(until) > now_s else ""
        if until or hold == "ON":
            locks[key] = Lock(mode, until, hold == "ON")
    return locks


async def _read(bucket: Bucket, key: str) -> list[str]:
    try:
        headers = (await bucket.request("HEAD", key)).headers
    except HttpError:  # an object with a customer's key has no HEAD
        fields = await _fields(bucket, key, "retention", "Retention")
        fields |= await _fields(bucket, key, "legal-hold", "LegalHold")
        return [fields.get(name, "") for name in ("Mode", "RetainUntilDate", "Status")]
    names = ("mode", "retain-until-date", "legal-hold")
    return [headers.get(f"x-amz-object-lock-{name}", "") for name in names]


async def _fields(bucket: Bucket, key: str, name: str, root: str) -> dict[str, str]:
    try:
        return leaves(parse((await bucket.request("GET", key, **{name: ""})).body, root))
    except HttpError as error:
        if error.status >= 500:
            raise
        return {}
