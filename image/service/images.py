"""The records of images, and the rules for who may see and change them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from sqlalchemy import ColumnElement, insert, or_, select

from atoll.failures import ConflictError, ForbiddenError, InvalidError, NotFoundError
from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql import TableResource, notify
from atoll.sql.transaction import Caller
from atoll.times import parse_time_ms
from atoll.usage import Usage, tell_usage
from image.model import ImageRow, deleted_images, images, members, tags, tasks
from image.service import locations
from image.service.attributes import check
from image.service.transaction import Transaction

QUEUED: Final = "queued"
SAVING: Final = "saving"
UPLOADING: Final = "uploading"
IMPORTING: Final = "importing"
ACTIVE: Final = "active"
DEACTIVATED: Final = "deactivated"
PUBLIC: Final = ("public", "community")

_RESOURCE = TableResource("image", images)


class TaggedImage(ImageRow):
    """An image with its tags."""

    tags: list[str]


def owns(caller: Caller, owner: str) -> bool:
    """Return whether a caller may change a resource that belongs to the project `owner`."""
    return caller.is_admin or (bool(caller.project_id) and owner == caller.project_id)


def attributes_of(image: ImageRow) -> Json:
    """Return an image's columns and custom properties in one dictionary, as the API has them."""
    return {**image["extra"], **{name: value for name, value in image.items() if name != "extra"}}


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """The filters of a listing that are not plain columns.

    Attributes:
        visibility: a visibility, "all", or "" for the caller's default list.
        member_status: selects among the images that are shared with the caller.
        tags: an image must have all of them, and all `properties`.
    """

    visibility: str = ""
    member_status: str = "accepted"
    tags: Sequence[str] = ()
    properties: Mapping[str, str] = field(default_factory=dict)


def create(tx: Transaction, attributes: Mapping[str, Any]) -> TaggedImage:
    """Create an image without data.

    Raises:
        ForbiddenError: a non-administrator asks for a public image, or one in another project.
        ConflictError: its id is taken.
    """
    new = check(attributes)
    new["owner"] = new["owner"] or tx.caller.project_id
    _check_owner(tx.caller, new, was_public=False)
    if tx.find(deleted_images, new["id"]):
        raise ConflictError(f"Image {new['id']} was deleted, and its id is not used again.")
    names = new.pop("tags")
    new |= {"created_at": tx.now(), "updated_at": tx.now(), "status": QUEUED}
    _RESOURCE.create(tx.connection, new)
    _set_tags(tx, new["id"], names)
    notify(tx.connection, "image.create", {"id": new["id"], "owner": new["owner"]})
    return {**row(tx, new["id"]), "tags": names}


def row(tx: Transaction, image_id: str) -> ImageRow:
    """Return an image, whether or not the caller can see it; raises NotFoundError."""
    return tx.get(images, image_id, "image")


def get(tx: Transaction, image_id: str) -> TaggedImage:
    """Return an image that the caller can see; raises NotFoundError."""
    image = tx.find(images, image_id)
    if image is None or not _is_visible(tx, image):
        raise NotFoundError("image", image_id)
    return _with_tags(tx, [image])[0]


def get_own(tx: Transaction, image_id: str) -> TaggedImage:
    """Return an image that the caller may change.

    Raises:
        NotFoundError: the caller cannot see it.
        ForbiddenError: it belongs to another project.
    """
    image = get(tx, image_id)
    if not owns(tx.caller, image["owner"]):
        raise ForbiddenError("You are not permitted to change this image.")
    return image


def find(tx: Transaction, page: Page, query: Query) -> list[TaggedImage]:
    """Return a page of the images that the caller can see."""
    marked = tx.find(images, page.marker) if page.marker else None
    if marked and not _is_visible(tx, marked):
        raise InvalidError(f"Invalid marker: there is no {page.marker!r}.")
    conditions = [_listed_for(tx.caller, query)]
    for tag in query.tags:
        tagged = select(tags.c.image_id).where(tags.c.tag == tag)
        conditions.append(images.c.id.in_(tagged))
    for name, value in query.properties.items():
        conditions.append(images.c.extra[name].as_string() == value)
    return _with_tags(tx, tx.page(images, page, *conditions))


def change(tx: Transaction, image: ImageRow, attributes: Mapping[str, Any]) -> TaggedImage:
    """Replace all of an image's attributes that a client may set.

    Raises:
        ForbiddenError: the caller may not make the change, or it changes the format of stored data.
    """
    new = check(attributes)
    new["owner"] = new["owner"] or image["owner"]
    _check_owner(tx.caller, new, was_public=image["visibility"] == "public")
    if image["status"] != QUEUED:
        for name in ("disk_format", "container_format"):
            if new[name] != image.get(name):
                raise ForbiddenError(f"Attribute {name} can be only replaced for a queued image.")
    names = new.pop("tags")
    extra = {name: value for name, value in new.items() if name not in images.c}
    columns = {name: value for name, value in new.items() if name in images.c}
    put(tx, image["id"], **columns, extra=extra, updated_at=tx.now())
    _set_tags(tx, image["id"], names)
    notify(tx.connection, "image.update", {"id": image["id"], "owner": new["owner"]})
    changed = row(tx, image["id"])
    if image["size"] is not None and new["owner"] != image["owner"]:
        tell_usage(tx.connection, usage_of(changed))
    return {**changed, "tags": names}


def put(tx: Transaction, image_id: str, **columns: object) -> None:
    """Set columns of an image, without checking the caller."""
    tx.update(images, images.c.id == image_id, **columns)


def remove(tx: Transaction, image_id: str) -> None:
    """Delete an image's rows, and mark its data as garbage.

    Raises:
        ForbiddenError: it is protected, or belongs to another project.
    """
    image = get_own(tx, image_id)
    if image["protected"]:
        raise ForbiddenError(f"Image {image_id} is protected and cannot be deleted.")
    _delete(tx, image)


def remove_if_empty(tx: Transaction, image_id: str) -> bool:
    """Do what `remove` does, unless the image has data; return whether it was deleted."""
    is_empty = row(tx, image_id)["checksum"] is None
    if is_empty:
        remove(tx, image_id)
    return is_empty


def purge(tx: Transaction, project_id: str) -> list[str]:
    """Delete a project's images and memberships; return the ids of the images."""
    tx.delete(members, members.c.member_id == project_id)
    owned = tx.where(images, owner=project_id)
    for image in owned:
        _delete(tx, image)
    return [image["id"] for image in owned]


def _delete(tx: Transaction, image: ImageRow) -> None:
    tx.remove(images, image["id"])
    tx.insert(deleted_images, id=image["id"])
    tx.delete(tasks, tasks.c.image_id == image["id"])
    locations.discard(tx, locations.of_image(tx, image["id"]))
    notify(tx.connection, "image.delete", {"id": image["id"], "owner": image["owner"]})
    tell_usage(tx.connection, usage_of(image, is_gone=True))


def unhide(tx: Transaction, image_id: str) -> None:
    """Show an image in listings."""
    put(tx, image_id, os_hidden=False)


def set_status(tx: Transaction, image_id: str, status: str) -> None:
    """Deactivate or reactivate an image; raises ForbiddenError if it has no data yet."""
    image = get_own(tx, image_id)
    if image["status"] not in (ACTIVE, DEACTIVATED):
        raise ForbiddenError(f"An image that is {image['status']} cannot become {status}.")
    put(tx, image_id, status=status, updated_at=tx.now())


def tag(tx: Transaction, image_id: str, name: str) -> None:
    """Add a tag."""
    image = get_own(tx, image_id)
    names = check({"tags": [*image["tags"], name]})["tags"]
    _set_tags(tx, image_id, names)


def untag(tx: Transaction, image_id: str, name: str) -> None:
    """Remove a tag; raises NotFoundError if the image does not have it."""
    image = get_own(tx, image_id)
    if name not in image["tags"]:
        raise NotFoundError("tag", name)
    _set_tags(tx, image_id, [one for one in image["tags"] if one != name])


def list_usage(tx: Transaction) -> list[Usage]:
    """Return the usage of all images, for metering."""
    return [usage_of(one) for one in tx.where(images, images.c.status.in_((ACTIVE, DEACTIVATED)))]


def usage_of(image: ImageRow, *, is_gone: bool = False) -> Usage:
    """Return the usage record of an image: the size of its data."""
    return Usage(
        kind="image",
        id=image["id"],
        project_id=image["owner"],
        amounts={} if is_gone else {"image.size": image["size"] or 0},
        since_ms=parse_time_ms(image["updated_at"]),
        about={"display_name": image["name"] or ""},
    )


def _listed_for(caller: Caller, query: Query) -> ColumnElement[bool]:
    """Return the condition that selects the images in a caller's listing."""
    mine = (images.c.owner == caller.project_id) & bool(caller.project_id)
    shared = select(members.c.image_id).where(members.c.member_id == caller.project_id)
    if query.member_status != "all":
        shared = shared.where(members.c.status == query.member_status)
    from_others = (images.c.visibility == "shared") & images.c.id.in_(shared)
    if query.visibility in PUBLIC:
        return images.c.visibility == query.visibility
    if query.visibility == "shared":
        return from_others | ((images.c.visibility == "shared") & (mine | caller.is_admin))
    if query.visibility == "private":
        return (images.c.visibility == "private") & (mine | caller.is_admin)
    public = images.c.visibility.in_(PUBLIC if query.visibility == "all" else PUBLIC[:1])
    return or_(mine, public, from_others, caller.is_admin)  # type: ignore[arg-type]


def _is_visible(tx: Transaction, image: ImageRow) -> bool:
    if owns(tx.caller, image["owner"]) or image["visibility"] in PUBLIC:
        return True
    is_member = (members.c.image_id == image["id"]) & (members.c.member_id == tx.caller.project_id)
    return image["visibility"] == "shared" and tx.exists(is_member)


def _check_owner(caller: Caller, new: Json, *, was_public: bool) -> None:
    """Allow only administrators to make an image public, or to give it to another project."""
    if caller.is_admin:
        return
    if new["visibility"] == "public" and not was_public:
        raise ForbiddenError("You are not permitted to make an image public.")
    if new["owner"] != caller.project_id:
        raise ForbiddenError("You are not permitted to create images owned by another project.")


def _set_tags(tx: Transaction, image_id: str, names: Sequence[str]) -> None:
    tx.delete(tags, tags.c.image_id == image_id)
    if names:
        tx.execute(insert(tags), [{"image_id": image_id, "tag": name} for name in names])


def _with_tags(tx: Transaction, rows: list[ImageRow]) -> list[TaggedImage]:
    """Add the tags to images, with a single query."""
    if len(rows) == 1:
        own = tx.where(tags, image_id=rows[0]["id"])
        return [{**rows[0], "tags": sorted(tag["tag"] for tag in own)}]
    query = select(tags).where(tags.c.image_id.in_([image["id"] for image in rows]))
    by_image: dict[str, list[str]] = {}
    for image_id, name in tx.execute(query.order_by(tags.c.tag)):
        by_image.setdefault(image_id, []).append(name)
    return [{**image, "tags": by_image.get(image["id"], [])} for image in rows]
