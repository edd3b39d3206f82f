"""Image members: the projects that an image is shared with, and whether they accept it."""

from __future__ import annotations

from typing import Final

from sqlalchemy import select

from atoll.failures import ConflictError, ForbiddenError, InvalidError, NotFoundError, TooLargeError
from image.model import MemberRow, members
from image.service.images import get, owns
from image.service.transaction import Transaction

STATUSES: Final = ("pending", "accepted", "rejected")
MEMBERS_MAX: Final = 128


def find(tx: Transaction, image_id: str) -> list[MemberRow]:
    """Return an image's members: all for its owner, otherwise only the caller's project."""
    image = get(tx, image_id)
    query = select(members).where(members.c.image_id == image_id).order_by(members.c.member_id)
    if not owns(tx.caller, image["owner"]):
        query = query.where(members.c.member_id == tx.caller.project_id)
    return tx.rows(query, MemberRow)


def get_member(tx: Transaction, image_id: str, member_id: str) -> MemberRow:
    """Return a member; raises NotFoundError unless the caller can see it."""
    for member in find(tx, image_id):
        if member["member_id"] == member_id:
            return member
    raise NotFoundError("image member", member_id)


def add(tx: Transaction, image_id: str, member_id: str) -> MemberRow:
    """Share an image with a project, which then has to accept it.

    Raises:
        ForbiddenError: the image belongs to another project, or its visibility is not "shared".
        ConflictError: the project is a member already.
        TooLargeError: the image has the maximum number of members.
    """
    _check_owner(tx, image_id)
    if tx.count(members, image_id=image_id, member_id=member_id):
        raise ConflictError(f"Image {image_id} is shared with {member_id} already.")
    if tx.count(members, image_id=image_id) >= MEMBERS_MAX:
        raise TooLargeError(f"An image has at most {MEMBERS_MAX} members.")
    row = {"image_id": image_id, "member_id": member_id, "status": STATUSES[0]}
    tx.insert(members, **row, created_at=tx.now(), updated_at=tx.now())
    return get_member(tx, image_id, member_id)


def set_status(tx: Transaction, image_id: str, member_id: str, status: str) -> MemberRow:
    """Set a member's status, which accepts or rejects the image.

    Raises:
        ForbiddenError: the caller is not that project.
        InvalidError: the status is unknown.
    """
    member = get_member(tx, image_id, member_id)
    if not tx.caller.is_admin and tx.caller.project_id != member_id:
        raise ForbiddenError("Only the project itself accepts or rejects an image.")
    if status not in STATUSES:
        raise InvalidError(f"The status must be one of {', '.join(STATUSES)}.")
    matches = (members.c.image_id == image_id) & (members.c.member_id == member_id)
    tx.update(members, matches, status=status, updated_at=tx.now())
    return {**member, "status": status, "updated_at": tx.now()}


def remove(tx: Transaction, image_id: str, member_id: str) -> None:
    """Stop sharing an image with a project."""
    _check_owner(tx, image_id)
    get_member(tx, image_id, member_id)
    matches = (members.c.image_id == image_id) & (members.c.member_id == member_id)
    tx.delete(members, matches)


def _check_owner(tx: Transaction, image_id: str) -> None:
    image = get(tx, image_id)
    if not owns(tx.caller, image["owner"]):
        raise ForbiddenError("Only the owner of an image shares it.")
    if image["visibility"] != "shared":
        raise ForbiddenError("Only images with the visibility 'shared' have members.")
