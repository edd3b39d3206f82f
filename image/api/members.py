"""The members API, which shares images with projects."""

from __future__ import annotations

from typing import Any, Final

from pydantic import BaseModel, ConfigDict, Field

from atoll.web import Call, ResponseBody, Route
from image.api.calls import caller_of
from image.facade import Images
from image.model import MemberRow
from image.service.members import add, find, get_member, remove, set_status


class NewMember(BaseModel):
    """A project to share an image with."""

    model_config = ConfigDict(extra="forbid", strict=True)
    member: str = Field(min_length=1, max_length=64)


class MemberStatus(BaseModel):
    """A member's new status."""

    model_config = ConfigDict(strict=True)  # clients repeat what the path says
    status: str


def show(member: MemberRow) -> dict[str, Any]:
    """Return the API's view of a member."""
    return {**member, "schema": "/v2/schemas/member"}


async def list_members(images: Images, call: Call[None]) -> ResponseBody:
    """List the projects that an image is shared with."""
    rows = await images.read(caller_of(call), find, call.path["image_id"])
    return {"members": [show(one) for one in rows], "schema": "/v2/schemas/members"}


async def show_member(images: Images, call: Call[None]) -> ResponseBody:
    """Show a project that an image is shared with."""
    path = call.path
    return show(await images.read(caller_of(call), get_member, path["image_id"], path["member_id"]))


async def create_member(images: Images, call: Call[NewMember]) -> ResponseBody:
    """Share an image with a project."""
    caller, image_id = caller_of(call), call.path["image_id"]
    return show(await images.write(caller, add, image_id, call.body.member))


async def update_member(images: Images, call: Call[MemberStatus]) -> ResponseBody:
    """Accept an image, or reject it."""
    ids = call.path["image_id"], call.path["member_id"]
    caller, status = caller_of(call), call.body.status
    return show(await images.write(caller, set_status, *ids, status))


async def delete_member(images: Images, call: Call[None]) -> ResponseBody:
    """Stop sharing an image with a project."""
    ids = call.path["image_id"], call.path["member_id"]
    await images.write(caller_of(call), remove, *ids)
    return None


_ALL: Final = "/v2/images/{image_id}/members"
_ONE: Final = f"{_ALL}/{{member_id}}"
ROUTES = (
    Route("GET", _ALL, list_members, "image:list_members"),
    Route("POST", _ALL, create_member, "image:create_member", body=NewMember),
    Route("GET", _ONE, show_member, "image:get_member"),
    Route("PUT", _ONE, update_member, "image:update_member", body=MemberStatus),
    Route("DELETE", _ONE, delete_member, "image:delete_member", status=204),
)
