"""Projects that an image is shared with, and whether they accept it."""

from __future__ import annotations

from typing import Final

from sqlalchemy import Connection, delete, func, insert, select, update

from atoll.failures import ConflictError, ForbiddenError, InvalidError, NotFoundError, TooLargeError
from atoll.json_types import Json
from atoll.sql.transaction import Caller
from image.model import members
from image.service.images import get, owns

STATUSES: Final = ("pending", "accepted", "rejected")
MEMBERS_MAX: Final = 128


def find(connection: Connection, asker: Caller, image_id: str) -> list[Json]:
    """Return the members of an image: all to its owner, else the asker alone."""
    image = get(connection, asker, image_id)
    query = select(members).where(members.c.image_id == image_id).order_by(members.c.member_id)
    if not owns(asker, image):
        query = query.where(members.c.member_id == asker.project_id)
    return [dict(row) for row in connection.execute(query).mappings()]


def get_member(connection: Connection, asker: Caller, image_id: str, member_id: str) -> Json:
    """Return one member.

    Raises:
        NotFoundError: there is none that the asker may see.
    """
    for member in find(connection, asker, image_id):
        if member["member_id"] == member_id:
            return member
    raise NotFoundError("image member", member_id)


def add(connection: Connection, asker: Caller, image_id: str, member_id: str, now: str) -> Json:
    """Share an image with a project, which has to accept it.

    Raises:
        ForbiddenError: the image is another project's, or not one to be shared.
        ConflictError: it is shared with that project already.
        TooLargeError: it has as many members as it may.
    """
    _check_owner(connection, asker, image_id)
    of_image = members.c.image_id == image_id
    if connection.scalar(
        select(members.c.member_id).where(of_image, members.c.member_id == member_id)
    ):
        raise ConflictError(f"Image {image_id} is shared with {member_id} already.")
    count = connection.scalar(select(func.count()).select_from(members).where(of_image)) or 0
    if count >= MEMBERS_MAX:
        raise TooLargeError(f"An image has at most {MEMBERS_MAX} members.")
    row = {"image_id": image_id, "member_id": member_id, "status": STATUSES[0]}
    connection.execute(insert(members).values(**row, created_at=now, updated_at=now))
    return get_member(connection, asker, image_id, member_id)


def answer(
    connection: Connection, asker: Caller, image_id: str, member_id: str, status: str, now: str
) -> Json:
    """Have a project accept an image, or reject it.

    Raises:
        ForbiddenError: the asker is not that project.
        InvalidError: there is no such answer.
    """
    member = get_member(connection, asker, image_id, member_id)
    if not asker.is_admin and asker.project_id != member_id:
        raise ForbiddenError("Only the project itself accepts or rejects an image.")
    if status not in STATUSES:
        raise InvalidError(f"The status must be one of {', '.join(STATUSES)}.")
    is_it = (members.c.image_id == image_id) & (members.c.member_id == member_id)
    connection.execute(update(members).where(is_it).values(status=status, updated_at=now))
    return {**member, "status": status, "updated_at": now}


def remove(connection: Connection, asker: Caller, image_id: str, member_id: str) -> None:
    """Share an image with a project no more."""
    _check_owner(connection, asker, image_id)
    get_member(connection, asker, image_id, member_id)
    is_it = (members.c.image_id == image_id) & (members.c.member_id == member_id)
    connection.execute(delete(members).where(is_it))


def _check_owner(connection: Connection, asker: Caller, image_id: str) -> None:
    image = get(connection, asker, image_id)
    if not owns(asker, image):
        raise ForbiddenError("Only the owner of an image shares it.")
    if image["visibility"] != "shared":
        raise ForbiddenError("Only images with the visibility 'shared' have members.")
