"""The status changes of an image while it gets its data.

An upload goes from "queued" through "saving" to "active". Staged data and parts leave the image
"uploading", until an import makes it "importing" and then "active". A failure returns it to
"queued".
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from atoll.disk_images import Content
from atoll.failures import ConflictError, ForbiddenError, InvalidError, NotFoundError, TooLargeError
from atoll.json_types import Json
from atoll.quotas import Limits
from atoll.sql import notify
from atoll.times import format_time
from atoll.usage import tell_usage
from image import model
from image.model import ImageRow, LocationRow
from image.service import images, locations, quotas
from image.service.attributes import PROPERTIES_MAX, properties_of
from image.service.images import ACTIVE, IMPORTING, QUEUED, SAVING, UPLOADING
from image.service.locations import State
from image.service.transaction import Transaction

LEASE_S: Final = 60.0
"""A writer or import that has not renewed its lease for this long is considered dead."""
_OPAQUE: Final = ("ami", "aki", "ari", "ploop", "docker")
"""Formats without a magic number. Kernels and containers are not unpacked."""


class GoneError(ConflictError):
    """The image was deleted, or its upload abandoned, while the data was arriving."""

    def __init__(self) -> None:
        super().__init__(
            "The image was deleted, or its upload abandoned, while its data was arriving."
        )


def is_disk(image: ImageRow) -> bool:
    """Return whether an image claims to be a disk whose format can be detected from its data."""
    return image["disk_format"] not in _OPAQUE and image["container_format"] != "docker"


def _refuse_signed(image: ImageRow) -> None:
    """Reject signed images: their owners would take the status "active" as a verified signature."""
    if image["extra"].get("img_signature"):
        raise InvalidError(
            "Signature verification failed: this cloud has no key manager. "
            "Remove the property img_signature, and import with a checksum."
        )


def claim(tx: Transaction, location: LocationRow, status: str, limits: Limits) -> int:
    """Start an upload to a new location; return how many bytes the quota allows.

    Raises:
        ConflictError: the image has data, or another upload is running.
        TooLargeError: its project is over a quota.
    """
    image = images.row(tx, location["image_id"])
    if image["status"] != QUEUED:
        raise ConflictError(f"The image is {image['status']}; only a queued one accepts data.")
    _refuse_signed(image)
    locations.add(tx, location)
    images.put(tx, image["id"], status=status, data=location["id"], updated_at=tx.now())
    quotas.check(tx, limits, image["owner"], quotas.UPLOADS)
    name = quotas.SIZE if status == SAVING else quotas.STAGE
    return quotas.available(tx, limits, image["owner"], name)


def written(tx: Transaction, location_id: str, state: State, size: int) -> None:
    """Record that a location was written; raises GoneError if it was discarded meanwhile."""
    if not locations.move(tx, location_id, State.WRITING, state):
        raise GoneError
    locations.put(tx, location_id, size=size)


def validate(
    image: ImageRow, result: Mapping[str, Any], algorithm: str, size_bytes_max: int
) -> Json:
    """Check an image against the inspection of its data, and return the columns to set.

    Raises:
        InvalidError: the data has another format than the image declares, which is unsafe.
        TooLargeError: the virtual size exceeds the limit.
    """
    _refuse_signed(image)
    content = Content(**result["content"])
    declared = image["disk_format"] or content.disk_format
    is_plain = content.disk_format in ("raw", "iso") and declared in ("raw", *_OPAQUE)
    if declared != content.disk_format and not is_plain:
        raise InvalidError(
            f"The image is {content.disk_format}, and its disk_format says {declared}."
        )
    if (content.virtual_size or 0) > size_bytes_max:
        raise TooLargeError(
            f"The image is a disk of {content.virtual_size} bytes; the limit is {size_bytes_max}."
        )
    container = content.container_format
    if container == "bare":
        container = image["container_format"] or container
        if container == "compressed" and is_disk(image):
            raise InvalidError("The image is declared compressed, but is not gzip, xz or zstd.")
    own = properties_of(image["extra"])
    offered = list(content.properties.items())[: max(0, PROPERTIES_MAX - len(own))]
    return {
        "name": (result["file_name"][:255] or None) if image["name"] is None else image["name"],
        "disk_format": declared,
        "container_format": container,
        "size": result["size"],
        "virtual_size": content.virtual_size,
        "checksum": result["sums"]["md5"],
        "os_hash_algo": algorithm,
        "os_hash_value": result["sums"][algorithm],
        "extra": dict(offered) | own,
    }


def activate(tx: Transaction, image_id: str, columns: Json) -> None:
    """Make an image active, with the columns from `validate`."""
    images.put(tx, image_id, **columns, status=ACTIVE, updated_at=tx.now())
    notify(tx.connection, "image.upload", {"id": image_id})
    tell_usage(tx.connection, images.usage_of(images.row(tx, image_id)))


def abandon(tx: Transaction, location: LocationRow) -> None:
    """Discard a location that has no writer. An image that waited for it is queued again."""
    current = tx.find(model.locations, location["id"]) or locations.add(tx, location)
    if current["state"] == State.READY:  # a commit that appeared to fail had succeeded
        return
    locations.put(tx, location["id"], state=State.GARBAGE.value)
    image = tx.find(model.images, location["image_id"])
    if image and image["data"] == location["id"] and image["status"] in (SAVING, UPLOADING):
        images.put(tx, image["id"], status=QUEUED, data=None, updated_at=tx.now())


def expire(tx: Transaction, now_s: float, staged_keep_s: float) -> int:
    """Abandon the locations of dead writers and expired staged data; return their number."""
    lease_start = format_time(now_s - LEASE_S)
    expired = locations.untouched(tx, lease_start, State.WRITING, State.CANCELLED)
    old = locations.untouched(tx, format_time(now_s - staged_keep_s), State.PARTS, State.STAGED)
    expired += [one for one in old if images.row(tx, one["image_id"])["status"] == UPLOADING]
    for location in expired:
        abandon(tx, location)
    return len(expired)


def staged(tx: Transaction, image_id: str) -> LocationRow:
    """Return the location of an image's staged data or parts.

    Raises:
        ConflictError: there is none, or it is still being written.
    """
    image = images.get_own(tx, image_id)
    location = tx.find(model.locations, image["data"] or "")
    if (
        image["status"] == IMPORTING
        or not location
        or location["state"] not in (State.PARTS, State.STAGED)
    ):
        raise ConflictError(f"The image is {image['status']}, and no staged data waits in it.")
    return location


def remove_copy(tx: Transaction, image_id: str, store: str) -> None:
    """Delete an image's copy in one store.

    Raises:
        NotFoundError: the image is not in that store.
        ForbiddenError: it is the only copy.
    """
    images.get_own(tx, image_id)
    copies = locations.ready(tx, [image_id])
    in_store = [one for one in copies if one["store"] == store]
    if not in_store:
        raise NotFoundError("copy of the image in the store", store[:64])
    if in_store == copies:
        raise ForbiddenError("That is the image's only copy; delete the image instead.")
    locations.discard(tx, in_store)
