"""Keeps a restore of older tables from deleting image data, or from offering data that is gone.

Stores are never listed, so the newest locations are the only record of the data, and all are kept.
"""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import insert

from atoll.restoration import Difference, Fate, Merge, Restoration, differences
from image import model
from image.service.images import ACTIVE, DEACTIVATED

_OF_DATA = (
    *("status", "data", "size", "virtual_size", "disk_format", "container_format"),
    *("checksum", "os_hash_algo", "os_hash_value"),
    *("os_glance_importing_to_stores", "os_glance_failed_import"),
)
_DELETED = "It was deleted since. Its data is gone, so it stays deleted."
_CREATED = (
    "It was created since, and is kept as a deactivated image. Delete it, or use it again: "
    "openstack image set --activate {id}"
)
_EMPTY = "It was created since, and has no complete data. It is kept; delete it if it is unused."


async def after_restore(restoration: Restoration) -> Sequence[Difference]:
    """Make the restored images match their data."""
    return await restoration.merge(_merge, restoration.revives_access)


def _merge(merge: Merge, revives_access: bool) -> list[Difference]:
    created, deleted = merge.created(model.images), merge.keep_deletions(model.images)
    merge.keep_columns(model.images, *_OF_DATA)
    if not revives_access:
        merge.keep_columns(model.images, "owner", "visibility")
        merge.keep_deletions(model.members)
    for image in created:
        status = DEACTIVATED if image["status"] == ACTIVE else image["status"]
        merge.restored.execute(insert(model.images).values(image | {"status": status}))
    for table in (model.locations, model.tasks, model.deleted_images):
        merge.keep_rows(table)
    has_data = (ACTIVE, DEACTIVATED)
    complete = [image for image in created if image["status"] in has_data]
    empty = [image for image in created if image["status"] not in has_data]
    return [
        *differences("image", deleted, Fate.LOST, _DELETED),
        *differences("image", complete, Fate.STORE, _CREATED),
        *differences("image", empty, Fate.CHANGED, _EMPTY),
    ]
