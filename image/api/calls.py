"""What handlers read from any request."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.policy.caller import ADMIN
from atoll.sql.transaction import Caller
from atoll.web import Call, HttpError
from image.facade import Images
from image.service import get_own
from image.service.protections import Protections

IMAGE: Final = "/v2/images/{image_id}"


def asker_of(call: Call[Any]) -> Caller:
    """Return who asks; what they may do to an image, `image.service` judges by its owner."""
    call.allow(project=call.caller.project_id)
    return Caller(project_id=call.caller.project_id, is_admin=ADMIN in call.caller.roles)


def protections_of(images: Images, call: Call[Any]) -> Protections:
    """Return what the caller may do with properties."""
    return Protections(images.settings.property_rules, call.caller.roles)


async def own_image(images: Images, call: Call[Any]) -> Json:
    """Return the image in the path, if the caller may change it."""
    return await images.database.read(get_own, asker_of(call), call.path["image_id"])


def check_media_type(call: Call[Any], *known: str) -> None:
    """Refuse a body of another type."""
    if call.request.headers.get("content-type", "").partition(";")[0].strip().lower() not in known:
        raise HttpError(415, f"The Content-Type must be {known[0]}.")


def stores_of(images: Images, call: Call[Any], named: Sequence[str] = ()) -> list[str]:
    """Return the stores that a request names in its body or its header, or else the default one."""
    header, known = call.request.headers.get("x-image-meta-store"), images.settings.writable_stores
    stores = list(dict.fromkeys(named or [header or images.settings.default_store]))
    for store in stores:
        if store not in known:
            raise InvalidError(f"No store {store[:64]!r} takes images; use {', '.join(known)}.")
    return stores


def page_links(call: Call[Any], path: str, found: Sequence[Json], limit: int) -> dict[str, str]:
    """Return the links to the first page of a listing, and to the next if this one is full."""
    first = call.query.replacing(marker=None)
    links = {"first": f"{path}?{first}" if first else path}
    if len(found) == limit:
        links["next"] = f"{path}?{call.query.replacing(marker=found[-1]['id'])}"
    return links
