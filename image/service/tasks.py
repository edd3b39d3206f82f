"""Imports as rows: asked for, taken by a control process, and ended in one transaction.

Who takes a task counts up its attempts, and is its holder as long as that number stands. A task
whose holder falls silent is begun anew.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Final

from sqlalchemy import ColumnElement, Connection, delete, update

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from atoll.listing import ALL, Page, where
from atoll.quotas import Limits
from atoll.sql import TableResource
from atoll.sql.transaction import Caller
from atoll.times import earlier
from image.model import tasks
from image.service import images, locations, quotas, uploads
from image.service.images import ACTIVE, IMAGES, IMPORTING, QUEUED, UPLOADING
from image.service.locations import State
from image.settings import CACHE

PENDING, PROCESSING, SUCCESS, FAILURE = STATUSES = ("pending", "processing", "success", "failure")
DIRECT, WEB, COPY, REGION = METHODS = (
    "glance-direct",
    "web-download",
    "copy-image",
    "glance-download",
)
LOCATION: Final = "location"
"""The bytes are inspected, and stay on their web server."""
KEEP_S: Final = 48 * 3600
MESSAGE_LENGTH_MAX: Final = 2000

TASKS = TableResource("task", tasks)


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """What an import does.

    Attributes:
        method: one of `METHODS`, or `LOCATION`.
        stores: that the image goes to.
        must_succeed: whether it fails unless all of them take it.
        url: that it comes from.
        expected: algorithm → hash that it must have.
        algorithm: of its `os_hash_value`, if not the cloud's.
        is_build: whether it replaces older builds of its entry in the catalogue.
        original: the `image.service.regions.Original` that it copies.
    """

    method: str
    stores: Sequence[str]
    must_succeed: bool = True
    url: str = ""
    expected: Mapping[str, str] = field(default_factory=dict)
    algorithm: str = ""
    is_build: bool = False
    original: Mapping[str, Any] | None = None


def begin(connection: Connection, asker: Caller, task: Json, plan: Plan, limits: Limits) -> Json:
    """Have an image imported; `task` has the columns that tell who asked for what, and when.

    Raises:
        ConflictError: the image's status does not allow it.
        InvalidError: it is in one of the stores already.
        TooLargeError: its project is over a quota.
    """
    image, now = images.get_own(connection, asker, task["image_id"]), task["created_at"]
    others = of_image(connection, image["id"])
    if any(one["status"] in (PENDING, PROCESSING) for one in others):
        raise ConflictError("Another import of the image is under way.")
    if plan.method == DIRECT:
        uploads.staged(connection, asker, image["id"])
    elif image["status"] != (due := ACTIVE if plan.method == COPY else QUEUED):
        raise ConflictError(f"The image is {image['status']}; for {plan.method} it must be {due}.")
    for location in locations.ready(connection, [image["id"]]):
        if location["store"] in plan.stores:
            raise InvalidError(f"The image is in the store {location['store']} already.")
    _tell(connection, image["id"], plan.stores, (), now)
    if plan.method != COPY:
        images.put(connection, image["id"], status=IMPORTING)
    quotas.check(connection, limits, image["owner"], quotas.UPLOADS, quotas.SIZE)
    number = 1 + max((one["number"] for one in others), default=0)
    new = {"status": PENDING, "attempts": 0, "message": "", "number": number, "updated_at": now}
    return TASKS.create(connection, {**task, **new, "owner": image["owner"], "plan": asdict(plan)})


def of_image(connection: Connection, image_id: str) -> list[Json]:
    """Return the tasks of an image, the oldest first."""
    return sorted(TASKS.list(connection, where(ALL, image_id=image_id)), key=lambda t: t["number"])


def poll(connection: Connection, running: Collection[str], count: int, now: str) -> list[str]:
    """Delete expired tasks, and return the ids of the oldest `count` that nobody holds."""
    is_over = tasks.c.status.in_((SUCCESS, FAILURE))
    connection.execute(delete(tasks).where(is_over, tasks.c.updated_at < earlier(now, KEEP_S)))
    page = Page(sort=(("created_at", False),), limit=count)
    is_waiting = _is_available(now) & tasks.c.id.not_in(sorted(running))
    return [task["id"] for task in TASKS.list(connection, page, is_waiting)]


def take(connection: Connection, task_id: str, now: str) -> Json | None:
    """Lease a task unless somebody holds it, and discard what earlier attempts wrote."""
    for task in TASKS.list(connection, where(ALL, id=task_id), _is_available(now)):
        _discard(connection, task["image_id"], keeps_staged=True)
        leased = {"status": PROCESSING, "attempts": task["attempts"] + 1, "updated_at": now}
        return TASKS.change(connection, task, leased)
    return None


def _is_available(now: str) -> ColumnElement[bool]:
    has_expired = tasks.c.updated_at < earlier(now, uploads.SILENCE_S_MAX)
    return (tasks.c.status == PENDING) | ((tasks.c.status == PROCESSING) & has_expired)


def hold(connection: Connection, task: Json, now: str, **columns: str) -> bool:
    """Say that a task goes on, or how it ends; tell whether the caller still held it."""
    is_held = (tasks.c.attempts == task["attempts"]) & (tasks.c.status == PROCESSING)
    change = update(tasks).where(tasks.c.id == task["id"], is_held)
    return connection.execute(change.values(updated_at=now, **columns)).rowcount == 1


def succeed(
    connection: Connection, task: Json, kept: Sequence[str], failed: Mapping[str, str], now: str
) -> None:
    """End a task, given the staged locations that become ready, and why some stores have none.

    Raises:
        GoneError: the caller does not hold it.
    """
    message = " ".join(failed.values())[:MESSAGE_LENGTH_MAX]
    moved = [locations.move(connection, one, State.STAGED, State.READY, now) for one in kept]
    if not all(moved) or not hold(connection, task, now, status=SUCCESS, message=message):
        raise uploads.GoneError
    _discard(connection, task["image_id"], keeps_staged=False)
    _tell(connection, task["image_id"], (), list(failed), now)


def fail(connection: Connection, task: Json, message: str, keeps_staged: bool, now: str) -> None:
    """End a task that the caller holds. What a client staged may stay for another import."""
    if not hold(connection, task, now, status=FAILURE, message=message[:MESSAGE_LENGTH_MAX]):
        return
    image_id, plan = task["image_id"], Plan(**task["plan"])
    _discard(connection, image_id, keeps_staged=keeps_staged)
    _tell(connection, image_id, (), plan.stores, now)
    if plan.method == DIRECT and keeps_staged:
        images.put(connection, image_id, status=UPLOADING)
    elif plan.method != COPY:
        images.put(connection, image_id, status=QUEUED, data=None)


def _discard(connection: Connection, image_id: str, *, keeps_staged: bool) -> None:
    staged = IMAGES.get(connection, image_id)["data"] if keeps_staged else None
    found = [one for one in locations.of_image(connection, image_id) if one["id"] != staged]
    locations.discard(
        connection, [one for one in found if one["state"] != State.READY and one["store"] != CACHE]
    )


def _tell(
    connection: Connection, image_id: str, coming: Sequence[str], failed: Sequence[str], now: str
) -> None:
    images.put(
        connection,
        image_id,
        os_glance_importing_to_stores=",".join(coming),
        os_glance_failed_import=",".join(failed),
        updated_at=now,
    )
