"""Forms that keep a bucket's deleted objects, and restore them. The logic is `storage.buckets`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import aclosing, contextmanager
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from atoll.aws.s3_client import RemoteS3Error
from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.formatting import count
from dashboard.page_context import PageContext, View
from storage.buckets import versions
from storage.buckets.bucket import Bucket

if TYPE_CHECKING:
    from storage.buckets.keep_deleted import Protection

KEEP_ACTIONS: Final = (
    *("GetBucketVersioning", "PutBucketVersioning"),
    *("GetLifecycleConfiguration", "PutLifecycleConfiguration"),
)
RESTORE_ACTIONS: Final = (
    *("GetBucketVersioning", "ListBucketVersions"),
    *("GetObjectVersion", "GetObjectVersionAcl", "PutObject"),
)
DAYS_MAX: Final = 36_500
ERRORS_MAX: Final = 20
"""A restore stops when this many objects have failed."""


def _bucket(context: PageContext) -> Bucket:
    return Bucket(context.bucket, context.bucket.name)


@contextmanager
def _as_http_errors() -> Iterator[None]:
    try:
        yield
    except RemoteS3Error as error:
        raise HttpError(error.status if error.status >= 400 else 503, str(error)) from error
    except (versions.NotRestoredError, versions.NotVersionedError) as error:
        raise HttpError(409, str(error)) from error


async def read_protection(context: PageContext) -> Protection:
    """Return what the page's bucket does with deleted objects."""
    from storage.buckets import keep_deleted  # imported late: it loads the storage engine

    with _as_http_errors():
        return await keep_deleted.read_protection(_bucket(context))


async def keep(context: PageContext) -> View | str:
    """Keep deleted objects for some days. If that removes existing versions, confirm it first."""
    from storage.buckets import keep_deleted  # imported late: it loads the storage engine

    days = context.number("days", 1, DAYS_MAX) if context.text("days").strip() else None
    protection = await read_protection(context)
    if days and protection.is_shortened_by(days) and not context.text("sure"):
        period = count(days, "day")
        text = f"Versions that were deleted or overwritten over {period} ago are removed for good."
        return confirm([f"for only {period}"], "period", text, "Keep")
    with _as_http_errors():
        await keep_deleted.keep_deleted(_bucket(context), days)
    return "Deleted objects are kept"


async def restore_version(context: PageContext, key: str, version_id: str) -> None:
    """Make an older version of an object the current one."""
    client = context.bucket
    is_versioned = (await context.objects.about(client.name)).get("x-versions-enabled") == "True"
    # S3 can only copy the data to which a symlink or manifest refers.
    is_link = not context.session.is_limited and await context.objects.restores_as_reference(
        client.name, key, version_id
    )
    if is_link or not (is_versioned and await _is_addressable(context, key)):
        if context.session.is_limited:
            raise HttpError(409, f"Enable versioning of {client.name} to restore its objects.")
        await context.objects.restore_version(client.name, key, version_id)
        return
    bucket, current = _bucket(context), None
    with _as_http_errors():
        async with aclosing(bucket.versions(key)) as listing:
            async for version in listing:
                if version.key != key:
                    break
                current = current or version
                if version.version_id == version_id and not version.is_delete_marker:
                    await versions.restore_version(bucket, version, current)
                    return
    raise HttpError(404, "This version no longer exists.")


async def _is_addressable(context: PageContext, key: str) -> bool:
    is_key = context.dashboard.store.settings.stored_key(key) == key
    return is_key and await context.bucket.is_known()


async def restore_selected(context: PageContext) -> View | str:
    """Restore the selected objects, and all deleted objects in the selected folders."""
    keys = [unquote(one) for one in context.form.getlist("key") if one]
    if not await context.bucket.is_known():
        raise HttpError(409, "S3 cannot address this bucket. Open each object to restore it.")
    if any(key.endswith("/") for key in keys) and not context.text("sure"):
        names = [key.removeprefix(context.query.get("folder", "")) for key in keys]
        text = "All deleted objects in a folder come back, whenever they were deleted."
        return confirm(names, "item", f"{text} Existing objects stay as they are.", "Restore")
    restored = 0
    with _as_http_errors():
        for key in keys:
            restore = _restore_folder if key.endswith("/") else _restore_object
            restored += await restore(context, key)
    if context.errors and restored:
        context.errors.append(f"Restored {count(restored, 'other object')}.")
    return f"Restored {count(restored, 'object')}"


async def _restore_folder(context: PageContext, folder: str) -> int:
    restored = 0
    async with aclosing(versions.deleted_keys(_bucket(context), folder)) as keys:
        async for key in keys:
            restored += await _restore_object(context, key)
    return restored


async def _restore_object(context: PageContext, key: str) -> int:
    """Return 1 if the object was restored; otherwise add the reason to the page's errors."""
    try:
        await versions.undelete(_bucket(context), key)
    except (versions.NotRestoredError, RemoteS3Error, HttpError) as error:
        context.errors.append(f"{key} was not restored. {error}")
        if len(context.errors) >= ERRORS_MAX:
            raise HttpError(409, "The remaining objects were not tried.") from error
        return 0
    return 1
