"""What a project's images use, and how much they may. Names and units are Glance's."""

from __future__ import annotations

from typing import Final

from sqlalchemy import Connection, func, select

from atoll.failures import TooLargeError
from atoll.quotas import Limits, limit_of, remaining
from image.model import images, locations
from image.service.images import IMPORTING, SAVING, UPLOADING
from image.service.locations import State
from image.settings import CACHE

COUNT: Final = "image_count_total"
UPLOADS: Final = "image_count_uploading"
SIZE: Final = "image_size_total"
STAGE: Final = "image_stage_total"
DEFAULTS: Final = {COUNT: 10_000, UPLOADS: 32, SIZE: 4 * 2**20, STAGE: 2**20}
_UNITS: Final = {COUNT: 1, UPLOADS: 1, SIZE: 2**20, STAGE: 2**20}


def usage(connection: Connection, project_id: str) -> dict[str, int]:
    """Return what a project uses of each quota, rounded up to its unit."""
    return {name: -(-_used(connection, project_id, name) // _UNITS[name]) for name in DEFAULTS}


def room(connection: Connection, limits: Limits, project_id: str, name: str) -> int:
    """Return how many more images or bytes a project may have.

    Raises:
        TooLargeError: it has more than it may.
    """
    limit = limit_of(limits, name)
    left = remaining(limit * _UNITS[name], _used(connection, project_id, name))
    if left < 0:
        unit = " MiB" if _UNITS[name] > 1 else ""
        raise TooLargeError(f"Project {project_id} would be over its quota {name}: {limit}{unit}.")
    return left


def check(connection: Connection, limits: Limits, project_id: str, *names: str) -> None:
    """Refuse the transaction if it has brought a project over a quota; see `room`."""
    for name in names:
        room(connection, limits, project_id, name)


def _used(connection: Connection, project_id: str, name: str) -> int:
    query = select(func.count()).select_from(images)
    if name == UPLOADS:
        query = query.where(images.c.status.in_((SAVING, UPLOADING, IMPORTING)))
    elif name != COUNT:
        states = [State.READY.value] if name == SIZE else [State.PARTS.value, State.STAGED.value]
        query = (
            select(func.sum(locations.c.size))
            .join(images, images.c.id == locations.c.image_id)
            .where(locations.c.state.in_(states), locations.c.store != CACHE)
            .where(locations.c.url.is_(None))
        )
    return int(connection.scalar(query.where(images.c.owner == project_id)) or 0)
