"""Helpers for all handlers: the caller, the image in the path, stores and page links."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from atoll.failures import InvalidError
from atoll.policy.caller import ADMIN
from atoll.sql.transaction import Caller
from atoll.web import Call, HttpError
from image.facade import Images
from image.service.images import TaggedImage, get_own
from image.service.protections import Protections

IMAGE: Final = "/v2/images/{image_id}"


def caller_of(call: Call[Any]) -> Caller:
    """Authorize a request for the caller's own project, and return the caller.

    `atoll.web.caller_of` does not fit: the rules for reading images name no project, so it would
    take every reader for an administrator.
    """
    call.allow(project=call.caller.project_id)
    return Caller(
        user_id=call.caller.user_id,
        project_id=call.caller.project_id,
        is_admin=ADMIN in call.caller.roles,
        request_id=call.request_id,
    )


def protections_of(images: Images, call: Call[Any]) -> Protections:
    """Return the property protections that apply to the caller."""
    return Protections(images.settings.property_rules, call.caller.roles)


async def own_image(images: Images, call: Call[Any]) -> TaggedImage:
    """Return the image in the path, if the caller may change it."""
    return await images.read(caller_of(call), get_own, call.path["image_id"])


def check_media_type(call: Call[Any], *known: str) -> None:
    """Answer 415 unless the body has one of the given media types."""
    if call.request.headers.get("content-type", "").partition(";")[0].strip().lower() not in known:
        raise HttpError(415, f"The Content-Type must be {known[0]}.")


def stores_of(images: Images, call: Call[Any], named: Sequence[str] = ()) -> list[str]:
    """Return the stores that a request names in its body or header, or else the default store."""
    header, known = call.request.headers.get("x-image-meta-store"), images.settings.writable_stores
    stores = list(dict.fromkeys(named or [header or images.settings.default_store]))
    for store in stores:
        if store not in known:
            raise InvalidError(f"No store {store[:64]!r} takes images; use {', '.join(known)}.")
    return stores


def page_links(
    call: Call[Any], path: str, rows: Sequence[Mapping[str, object]], limit: int
) -> dict[str, str]:
    """Return the links to the first page of a listing, and to the next if this one is full."""
    first = call.query.replacing(marker=None)
    links = {"first": f"{path}?{first}" if first else path}
    if len(rows) == limit:
        links["next"] = f"{path}?{call.query.replacing(marker=str(rows[-1]['id']))}"
    return links
