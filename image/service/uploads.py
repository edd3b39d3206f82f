"""How bytes come to an image, and leave it.

An upload takes an image from queued through saving to active. Staged bytes and parts leave it
uploading, until an import makes it importing and then active. What fails leaves it queued.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from sqlalchemy import Connection

from atoll.failures import ConflictError, ForbiddenError, InvalidError, NotFoundError, TooLargeError
from atoll.json_types import Json
from atoll.quotas import Limits
from atoll.sql import notify
from atoll.sql.transaction import Caller
from atoll.times import earlier
from atoll.usage import tell_usage
from image.content import Content
from image.service import images, locations, quotas
from image.service.attributes import PROPERTIES_MAX, properties_of
from image.service.images import ACTIVE, IMAGES, IMPORTING, QUEUED, SAVING, UPLOADING
from image.service.locations import LOCATIONS, State

SILENCE_S_MAX: Final = 60.0
"""After which a writer or an import counts as dead: its process was killed."""
_OPAQUE: Final = ("ami", "aki", "ari", "ploop", "docker")
"""Formats that have no mark of their own. A kernel or a container is not unpacked."""


class GoneError(ConflictError):
    """The image was deleted while its bytes came, or they were given up."""

    def __init__(self) -> None:
        super().__init__("The image was deleted, or its upload given up, while its data came.")


def is_disk(image: Json) -> bool:
    """Tell whether an image is meant to be a disk in a format that is known by its bytes."""
    return image["disk_format"] not in _OPAQUE and image["container_format"] != "docker"


def _refuse_signed(image: Json) -> None:
    """Whoever signs an image takes its being active for proof that the signature is right."""
    if image.get("img_signature"):
        raise InvalidError(
            "Signature verification failed: this cloud has no key manager. "
            "Remove the property img_signature, and import with a checksum."
        )


def claim(connection: Connection, location: Json, status: str, limits: Limits, now: str) -> int:
    """Have the bytes of an image come to a new location; return how many the quota allows.

    Raises:
        ConflictError: it has bytes, or somebody else brings them.
        TooLargeError: its project is over a quota.
    """
    image = IMAGES.get(connection, location["image_id"])
    if image["status"] != QUEUED:
        raise ConflictError(f"An image that is {image['status']} takes no data.")
    _refuse_signed(image)
    locations.add(connection, location, now)
    images.put(connection, image["id"], status=status, data=location["id"], updated_at=now)
    quotas.check(connection, limits, image["owner"], quotas.UPLOADS)
    name = quotas.SIZE if status == SAVING else quotas.STAGE
    return quotas.room(connection, limits, image["owner"], name)


def written(connection: Connection, location_id: str, state: State, size: int, now: str) -> None:
    """Note that a location's writer has done its part.

    Raises:
        GoneError: nobody wants that any more.
    """
    if not locations.move(connection, location_id, State.WRITING, state, now):
        raise GoneError
    locations.put(connection, location_id, size=size)


def judge(image: Json, taken: Mapping[str, Any], algorithm: str, size_bytes_max: int) -> Json:
    """Return the columns that an image gets from its bytes, given the result of taking them in.

    Raises:
        InvalidError: they are another format than it says: they would be opened as that.
        TooLargeError: the disk that they stand for is too large.
    """
    _refuse_signed(image)
    found = Content(**taken["content"])
    said = image["disk_format"] or found.disk_format
    is_plain = found.disk_format in ("raw", "iso") and said in ("raw", *_OPAQUE)
    if said != found.disk_format and not is_plain:
        raise InvalidError(f"The image is {found.disk_format}, and its disk_format says {said}.")
    if (found.virtual_size or 0) > size_bytes_max:
        raise TooLargeError(
            f"The image is a disk of {found.virtual_size} bytes; the limit is {size_bytes_max}."
        )
    container = found.container_format
    if container == "bare":
        container = image["container_format"] or container
        if container == "compressed" and is_disk(image):
            raise InvalidError("The image is said to be compressed, but not by gzip, xz or zstd.")
    own = properties_of(image)
    offered = list(found.properties.items())[: max(0, PROPERTIES_MAX - len(own))]
    return {
        "name": (taken["file_name"][:255] or None) if image["name"] is None else image["name"],
        "disk_format": said,
        "container_format": container,
        "size": taken["size"],
        "virtual_size": found.virtual_size,
        "checksum": taken["sums"]["md5"],
        "os_hash_algo": algorithm,
        "os_hash_value": taken["sums"][algorithm],
        "extra": dict(offered) | own,
    }


def activate(connection: Connection, image_id: str, columns: Json, now: str) -> None:
    """Make an image active, with the columns from `judge`."""
    images.put(connection, image_id, **columns, status=ACTIVE, updated_at=now)
    notify(connection, "image.upload", {"id": image_id})
    tell_usage(connection, images.usage_of(IMAGES.get(connection, image_id)))


def abandon(connection: Connection, location: Json, now: str) -> None:
    """Give up a location that nobody writes any more. An image that waited for it is queued."""
    held = LOCATIONS.find(connection, location["id"]) or locations.add(connection, location, now)
    if held["state"] == State.READY:  # a commit that seemed to fail did not
        return
    locations.put(connection, location["id"], state=State.GARBAGE.value)
    image = IMAGES.find(connection, location["image_id"])
    if image and image["data"] == location["id"] and image["status"] in (SAVING, UPLOADING):
        images.put(connection, image["id"], status=QUEUED, data=None, updated_at=now)


def expire(connection: Connection, staged_keep_s: float, now: str) -> int:
    """Give up what dead writers left, and what was staged long ago; return how much."""
    silent = earlier(now, SILENCE_S_MAX)
    found = locations.untouched(connection, silent, State.WRITING, State.CANCELLED)
    old = locations.untouched(connection, earlier(now, staged_keep_s), State.PARTS, State.STAGED)
    found += [one for one in old if IMAGES.get(connection, one["image_id"])["status"] == UPLOADING]
    for location in found:
        abandon(connection, location, now)
    return len(found)


def staged(connection: Connection, asker: Caller, image_id: str) -> Json:
    """Return the location with an image's staged bytes or parts.

    Raises:
        ConflictError: there is none, or it is still being written.
    """
    image = images.get_own(connection, asker, image_id)
    found = LOCATIONS.find(connection, image["data"] or "")
    if (
        image["status"] == IMPORTING
        or not found
        or found["state"] not in (State.PARTS, State.STAGED)
    ):
        raise ConflictError(f"The image is {image['status']}, and no staged data waits in it.")
    return found


def remove_copy(connection: Connection, asker: Caller, image_id: str, store: str) -> None:
    """Have an image in one store less.

    Raises:
        NotFoundError: it is not in that store.
        ForbiddenError: it is in no other.
    """
    images.get_own(connection, asker, image_id)
    found = locations.ready(connection, [image_id])
    going = [one for one in found if one["store"] == store]
    if not going:
        raise NotFoundError("copy of the image in the store", store[:64])
    if going == found:
        raise ForbiddenError("That is the image's only copy; delete the image instead.")
    locations.discard(connection, going)
