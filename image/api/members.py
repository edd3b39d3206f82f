"""Operations on the projects that an image is shared with."""

from __future__ import annotations

from typing import Any, Final

from pydantic import BaseModel, ConfigDict, Field

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route
from image.api.calls import asker_of
from image.facade import Images
from image.service.members import add, answer, find, get_member, remove


class NewMember(BaseModel):
    """A project to share an image with."""

    model_config = ConfigDict(extra="forbid", strict=True)
    member: str = Field(min_length=1, max_length=64)


class Answer(BaseModel):
    """What a project thinks of an image that is shared with it."""

    model_config = ConfigDict(strict=True)  # clients repeat what the path says
    status: str


def show(member: Json) -> dict[str, Any]:
    """Return a member as clients see it."""
    return {**member, "schema": "/v2/schemas/member"}


async def list_members(images: Images, call: Call[None]) -> ResponseBody:
    """List the projects that an image is shared with."""
    found = await images.database.read(find, asker_of(call), call.path["image_id"])
    return {"members": [show(one) for one in found], "schema": "/v2/schemas/members"}


async def show_member(images: Images, call: Call[None]) -> ResponseBody:
    """Show a project that an image is shared with."""
    path = call.path
    return show(
        await images.database.read(get_member, asker_of(call), path["image_id"], path["member_id"])
    )


async def create_member(images: Images, call: Call[NewMember]) -> ResponseBody:
    """Share an image with a project."""
    asker, image_id = asker_of(call), call.path["image_id"]
    return show(await images.database.write(add, asker, image_id, call.body.member, images.now()))


async def update_member(images: Images, call: Call[Answer]) -> ResponseBody:
    """Accept an image, or reject it."""
    ids = call.path["image_id"], call.path["member_id"]
    asker, status = asker_of(call), call.body.status
    return show(await images.database.write(answer, asker, *ids, status, images.now()))


async def delete_member(images: Images, call: Call[None]) -> ResponseBody:
    """Share an image with a project no more."""
    ids = call.path["image_id"], call.path["member_id"]
    await images.database.write(remove, asker_of(call), *ids)
    return None


_ALL: Final = "/v2/images/{image_id}/members"
_ONE: Final = f"{_ALL}/{{member_id}}"
ROUTES = (
    Route("GET", _ALL, list_members, "image:list_members"),
    Route("POST", _ALL, create_member, "image:create_member", body=NewMember),
    Route("GET", _ONE, show_member, "image:get_member"),
    Route("PUT", _ONE, update_member, "image:update_member", body=Answer),
    Route("DELETE", _ONE, delete_member, "image:delete_member", status=204),
)
