"""The records of images: who sees them, and who changes what."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from sqlalchemy import ColumnElement, Connection, delete, insert, or_, select, update

from atoll.failures import ConflictError, ForbiddenError, InvalidError, NotFoundError
from atoll.json_types import Json
from atoll.listing import Page, where
from atoll.sql import TableResource, notify
from atoll.sql.transaction import Caller
from atoll.times import parse_time_ms
from atoll.usage import Usage, tell_usage
from image.model import deleted_images, images, members, tags, tasks
from image.service import locations
from image.service.attributes import check

QUEUED: Final = "queued"
SAVING: Final = "saving"
UPLOADING: Final = "uploading"
IMPORTING: Final = "importing"
ACTIVE: Final = "active"
DEACTIVATED: Final = "deactivated"
PUBLIC: Final = ("public", "community")

IMAGES = TableResource("image", images)


def owns(caller: Caller, image: Json) -> bool:
    """Return whether a caller may change an image, or anything else with an `owner`."""
    return caller.is_admin or (bool(caller.project_id) and image["owner"] == caller.project_id)


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """What a listing asks for besides its page.

    Attributes:
        visibility: one of them, "all", or nothing for what the asker sees by default.
        member_status: of the images that are shared with the asker.
        tags: all of which an image must have.
        properties: that an image must have.
    """

    visibility: str = ""
    member_status: str = "accepted"
    tags: Sequence[str] = ()
    properties: Mapping[str, str] = field(default_factory=dict)


def create(connection: Connection, asker: Caller, told: Mapping[str, Any], now: str) -> Json:
    """Make an image without bytes.

    Raises:
        ForbiddenError: it would be another project's, or public.
        ConflictError: its id is taken.
    """
    image = check(told)
    image["owner"] = image["owner"] or asker.project_id
    _check_owner(asker, image, {})
    if connection.scalar(select(deleted_images).where(deleted_images.c.id == image["id"])):
        raise ConflictError(f"Image {image['id']} was deleted, and its id is not used again.")
    times = {"created_at": now, "updated_at": now}
    labels = image.pop("tags")
    made = IMAGES.create(connection, {**image, **times, "status": QUEUED})
    _label(connection, made["id"], labels)
    notify(connection, "image.create", {"id": made["id"], "owner": made["owner"]})
    return {**made, "tags": labels}


def get(connection: Connection, asker: Caller, image_id: str) -> Json:
    """Return an image that the asker may see.

    Raises:
        NotFoundError: there is none.
    """
    image = IMAGES.find(connection, image_id)
    if image is None or not _is_visible(connection, asker, image):
        raise NotFoundError("image", image_id)
    return _with_tags(connection, [image])[0]


def get_own(connection: Connection, asker: Caller, image_id: str) -> Json:
    """Return an image that the asker may change.

    Raises:
        NotFoundError: there is none that they see.
        ForbiddenError: it is another project's.
    """
    image = get(connection, asker, image_id)
    if not owns(asker, image):
        raise ForbiddenError("You are not permitted to change this image.")
    return image


def find(connection: Connection, asker: Caller, page: Page, query: Query) -> list[Json]:
    """Return a page of the images that the asker sees."""
    marked = IMAGES.find(connection, page.marker) if page.marker else None
    if marked and not _is_visible(connection, asker, marked):
        raise InvalidError(f"Invalid marker: there is no {page.marker!r}.")
    conditions = [_seen_by(asker, query)]
    for tag in query.tags:
        has = select(tags.c.image_id).where(tags.c.tag == tag)
        conditions.append(images.c.id.in_(has))
    for name, value in query.properties.items():
        conditions.append(images.c.extra[name].as_string() == value)
    return _with_tags(connection, IMAGES.list(connection, page, *conditions))


def change(
    connection: Connection, asker: Caller, image: Json, wanted: Mapping[str, Any], now: str
) -> Json:
    """Change what a client may set of an image.

    Args:
        asker: who asks.
        image: as it is.
        wanted: all that a client may set, as it shall be.
        now: when this happens.

    Raises:
        ForbiddenError: the asker may not, or it has its bytes already.
    """
    new = check(wanted)
    new["owner"] = new["owner"] or image["owner"]
    _check_owner(asker, new, image)
    if image["status"] != QUEUED:
        for name in ("disk_format", "container_format"):
            if new[name] != image[name]:
                raise ForbiddenError(f"Attribute {name} can be only replaced for a queued image.")
    labels = new.pop("tags")
    own = set(images.c.keys()) - set(new)
    statement = images.c.id == image["id"]
    extra = {name: value for name, value in new.items() if name not in images.c}
    values = {name: value for name, value in new.items() if name in images.c}
    values |= {"extra": extra, "updated_at": now}
    connection.execute(update(images).where(statement).values(values))
    _label(connection, image["id"], labels)
    notify(connection, "image.update", {"id": image["id"], "owner": new["owner"]})
    kept = {name: value for name, value in image.items() if name in own}
    changed = {**kept, **new, "updated_at": now, "tags": labels}
    if image["size"] is not None and new["owner"] != image["owner"]:
        tell_usage(connection, usage_of(changed))
    return changed


def put(connection: Connection, image_id: str, **columns: object) -> None:
    """Set columns of an image, in the service's own name."""
    connection.execute(update(images).where(images.c.id == image_id).values(columns))


def remove(connection: Connection, asker: Caller, image_id: str) -> str:
    """Delete an image's rows, and return the id under which its data is to be removed.

    Raises:
        ForbiddenError: it is protected, or another project's.
    """
    image = get_own(connection, asker, image_id)
    if image["protected"]:
        raise ForbiddenError(f"Image {image_id} is protected and cannot be deleted.")
    _forget(connection, image)
    return image_id


def purge(connection: Connection, project_id: str) -> list[str]:
    """Forget the images and memberships of a project; return the images' ids."""
    connection.execute(delete(members).where(members.c.member_id == project_id))
    found = IMAGES.list(connection, where(owner=project_id))
    for image in found:
        _forget(connection, image)
    return [image["id"] for image in found]


def _forget(connection: Connection, image: Json) -> None:
    IMAGES.delete(connection, image["id"])
    connection.execute(insert(deleted_images).values(id=image["id"]))
    connection.execute(delete(tasks).where(tasks.c.image_id == image["id"]))
    locations.discard(connection, locations.of_image(connection, image["id"]))
    notify(connection, "image.delete", {"id": image["id"], "owner": image["owner"]})
    tell_usage(connection, usage_of(image, is_gone=True))


def unhide(connection: Connection, image_id: str) -> None:
    """Show an image in listings."""
    put(connection, image_id, os_hidden=False)


def set_status(connection: Connection, asker: Caller, image_id: str, status: str, now: str) -> None:
    """Deactivate an image, or activate it again.

    Raises:
        ForbiddenError: it has no bytes yet.
    """
    image = get_own(connection, asker, image_id)
    if image["status"] not in (ACTIVE, DEACTIVATED):
        raise ForbiddenError(f"An image that is {image['status']} cannot become {status}.")
    put(connection, image_id, status=status, updated_at=now)


def tag(connection: Connection, asker: Caller, image_id: str, name: str) -> None:
    """Add a tag."""
    image = get_own(connection, asker, image_id)
    labels = check({"tags": [*image["tags"], name]})["tags"]
    _label(connection, image_id, labels)


def untag(connection: Connection, asker: Caller, image_id: str, name: str) -> None:
    """Remove a tag.

    Raises:
        NotFoundError: the image does not have it.
    """
    image = get_own(connection, asker, image_id)
    if name not in image["tags"]:
        raise NotFoundError("tag", name)
    _label(connection, image_id, [one for one in image["tags"] if one != name])


def list_usage(connection: Connection) -> list[Usage]:
    """Return what images use, for metering."""
    stored = select(images).where(images.c.status.in_((ACTIVE, DEACTIVATED)))
    return [usage_of(dict(row)) for row in connection.execute(stored).mappings()]


def usage_of(image: Json, *, is_gone: bool = False) -> Usage:
    """Return what an image uses: the room of its bytes."""
    return Usage(
        kind="image",
        id=image["id"],
        project_id=image["owner"],
        amounts={} if is_gone else {"image.size": image["size"] or 0},
        since_ms=parse_time_ms(image["updated_at"]),
        about={"display_name": image["name"] or ""},
    )


def _seen_by(asker: Caller, query: Query) -> ColumnElement[bool]:
    """Return the condition for what a listing shows."""
    mine = images.c.owner == asker.project_id
    shared = select(members.c.image_id).where(members.c.member_id == asker.project_id)
    if query.member_status != "all":
        shared = shared.where(members.c.status == query.member_status)
    from_others = (images.c.visibility == "shared") & images.c.id.in_(shared)
    if query.visibility in PUBLIC:
        return images.c.visibility == query.visibility
    if query.visibility == "shared":
        return from_others | ((images.c.visibility == "shared") & (mine | asker.is_admin))
    if query.visibility == "private":
        return (images.c.visibility == "private") & (mine | asker.is_admin)
    public = images.c.visibility.in_(PUBLIC if query.visibility == "all" else PUBLIC[:1])
    return or_(mine, public, from_others, asker.is_admin)  # type: ignore[arg-type]


def _is_visible(connection: Connection, asker: Caller, image: Json) -> bool:
    if owns(asker, image) or image["visibility"] in PUBLIC:
        return True
    is_member = (members.c.image_id == image["id"]) & (members.c.member_id == asker.project_id)
    return image["visibility"] == "shared" and bool(
        connection.scalar(select(members.c.image_id).where(is_member))
    )


def _check_owner(asker: Caller, new: Json, old: Json) -> None:
    """Refuse what only administrators may do: public images, and those of other projects."""
    if asker.is_admin:
        return
    if new["visibility"] == "public" != old.get("visibility"):
        raise ForbiddenError("You are not permitted to make an image public.")
    if new["owner"] != asker.project_id:
        raise ForbiddenError("You are not permitted to create images owned by another project.")


def _label(connection: Connection, image_id: str, labels: Sequence[str]) -> None:
    connection.execute(delete(tags).where(tags.c.image_id == image_id))
    if labels:
        rows = [{"image_id": image_id, "tag": one} for one in labels]
        connection.execute(insert(tags), rows)


def _with_tags(connection: Connection, found: list[Json]) -> list[Json]:
    """Return images with their tags, which one query brings for all."""
    wanted = tags.c.image_id.in_([one["id"] for one in found])
    by_image: dict[str, list[str]] = {}
    for row in connection.execute(select(tags).where(wanted).order_by(tags.c.tag)):
        by_image.setdefault(row.image_id, []).append(row.tag)
    return [{**one, "tags": by_image.get(one["id"], [])} for one in found]
