"""The rows of imports: each is requested, leased by a control process, and finished atomically.

Taking a task increments `attempts`, and the lease is valid as long as that number is unchanged. A
task whose lease expires starts again from the beginning.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Final

from sqlalchemy import ColumnElement

from atoll.failures import ConflictError, InvalidError, NotFoundError
from atoll.json_types import Json
from atoll.listing import Page, where
from atoll.quotas import Limits
from atoll.times import earlier
from image.model import TaskRow, tasks
from image.service import images, locations, quotas, uploads
from image.service.images import ACTIVE, IMPORTING, QUEUED, UPLOADING
from image.service.locations import State
from image.service.transaction import Transaction
from image.settings import CACHE

PENDING, PROCESSING, SUCCESS, FAILURE = STATUSES = ("pending", "processing", "success", "failure")
DIRECT, WEB, COPY, REGION = METHODS = (
    "glance-direct",
    "web-download",
    "copy-image",
    "glance-download",
)
LOCATION: Final = "location"
"""The method that inspects the data but leaves it on its web server."""
KEEP_S: Final = 48 * 3600
MESSAGE_LENGTH_MAX: Final = 2000


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The parameters of an import task: its method, source, target stores and expected hashes.

    Attributes:
        method: one of `METHODS`, or `LOCATION`.
        stores: the destinations.
        must_succeed: whether the import fails if any one store fails.
        url: the source, for `WEB` and `LOCATION`.
        expected: the required hashes, by algorithm.
        algorithm: the algorithm for `os_hash_value`; empty for the cloud's default.
        is_build: whether the image replaces older builds of its catalog entry.
        original: the `image.service.regions.Original` to copy.
    """

    method: str
    stores: Sequence[str]
    must_succeed: bool = True
    url: str = ""
    expected: Mapping[str, str] = field(default_factory=dict)
    algorithm: str = ""
    is_build: bool = False
    original: Mapping[str, Any] | None = None


def begin(
    tx: Transaction, image_id: str, type_: str, request: Json, plan: Plan, limits: Limits
) -> TaskRow:
    """Queue an import. The API shows `type_` and `request` as the task's type and input.

    Raises:
        ConflictError: the image's status does not allow it.
        InvalidError: the image is in one of the stores already.
        TooLargeError: its project is over a quota.
    """
    image = images.get_own(tx, image_id)
    others = of_image(tx, image["id"])
    if any(one["status"] in (PENDING, PROCESSING) for one in others):
        raise ConflictError("Another import of the image is under way.")
    if plan.method == DIRECT:
        uploads.staged(tx, image["id"])
    elif image["status"] != (due := ACTIVE if plan.method == COPY else QUEUED):
        raise ConflictError(f"The image is {image['status']}; for {plan.method} it must be {due}.")
    for location in locations.ready(tx, [image["id"]]):
        if location["store"] in plan.stores:
            raise InvalidError(f"The image is in the store {location['store']} already.")
    _set_progress(tx, image["id"], plan.stores, ())
    if plan.method != COPY:
        images.put(tx, image["id"], status=IMPORTING)
    quotas.check(tx, limits, image["owner"], quotas.UPLOADS, quotas.SIZE)
    return tx.create(
        tasks,
        image_id=image_id,
        number=1 + max((task["number"] for task in others), default=0),
        type=type_,
        status=PENDING,
        owner=image["owner"],
        request_id=tx.caller.request_id,
        input=request,
        plan=asdict(plan),
        attempts=0,
        message="",
    )


def get(tx: Transaction, task_id: str) -> TaskRow:
    """Return a task of the caller's project; raises NotFoundError."""
    task = tx.get(tasks, task_id, "task")
    if not images.owns(tx.caller, task["owner"]):
        raise NotFoundError("task", task_id)
    return task


def find(tx: Transaction, page: Page) -> list[TaskRow]:
    """Return a page of the tasks of the caller's project; for administrators, of all."""
    return tx.page(tasks, page if tx.caller.is_admin else where(page, owner=tx.caller.project_id))


def of_image(tx: Transaction, image_id: str) -> list[TaskRow]:
    """Return the tasks of an image, oldest first."""
    return sorted(tx.where(tasks, image_id=image_id), key=lambda task: task["number"])


def poll(tx: Transaction, running: Collection[str], count: int) -> list[str]:
    """Delete expired tasks, and return the ids of the oldest `count` that are not leased."""
    is_over = tasks.c.status.in_((SUCCESS, FAILURE))
    tx.delete(tasks, is_over, tasks.c.updated_at < earlier(tx.now(), KEEP_S))
    page = Page(sort=(("created_at", False),), limit=count)
    is_waiting = _is_available(tx) & tasks.c.id.not_in(sorted(running))
    return [task["id"] for task in tx.page(tasks, page, is_waiting)]


def take(tx: Transaction, task_id: str) -> TaskRow | None:
    """Lease a task unless it is leased, and discard the data of earlier attempts."""
    for task in tx.where(tasks, _is_available(tx), id=task_id):
        _discard(tx, task["image_id"], keeps_staged=True)
        tx.change(tasks, task_id, status=PROCESSING, attempts=task["attempts"] + 1)
        return get(tx, task_id)
    return None


def _is_available(tx: Transaction) -> ColumnElement[bool]:
    has_expired = tasks.c.updated_at < earlier(tx.now(), uploads.LEASE_S)
    return (tasks.c.status == PENDING) | ((tasks.c.status == PROCESSING) & has_expired)


def hold(tx: Transaction, task: TaskRow, **columns: str) -> bool:
    """Renew a task's lease and set columns; return whether the caller still had the lease."""
    is_held = (tasks.c.attempts == task["attempts"]) & (tasks.c.status == PROCESSING)
    return tx.update(tasks, tasks.c.id == task["id"], is_held, updated_at=tx.now(), **columns) == 1


def succeed(
    tx: Transaction, task: TaskRow, staged_ids: Sequence[str], failed: Mapping[str, str]
) -> None:
    """Finish a task: the staged locations become ready. `failed` has the other stores' errors.

    Raises:
        GoneError: the caller has lost the lease.
    """
    message = " ".join(failed.values())[:MESSAGE_LENGTH_MAX]
    moved = [locations.move(tx, one, State.STAGED, State.READY) for one in staged_ids]
    if not all(moved) or not hold(tx, task, status=SUCCESS, message=message):
        raise uploads.GoneError
    _discard(tx, task["image_id"], keeps_staged=False)
    _set_progress(tx, task["image_id"], (), list(failed))


def fail(tx: Transaction, task: TaskRow, message: str, keeps_staged: bool) -> None:
    """Fail a leased task. With `keeps_staged`, a client's staged data is kept for a retry."""
    if not hold(tx, task, status=FAILURE, message=message[:MESSAGE_LENGTH_MAX]):
        return
    image_id, plan = task["image_id"], Plan(**task["plan"])
    _discard(tx, image_id, keeps_staged=keeps_staged)
    _set_progress(tx, image_id, (), plan.stores)
    if plan.method == DIRECT and keeps_staged:
        images.put(tx, image_id, status=UPLOADING)
    elif plan.method != COPY:
        images.put(tx, image_id, status=QUEUED, data=None)


def _discard(tx: Transaction, image_id: str, *, keeps_staged: bool) -> None:
    staged = images.row(tx, image_id)["data"] if keeps_staged else None
    others = [one for one in locations.of_image(tx, image_id) if one["id"] != staged]
    locations.discard(
        tx, [one for one in others if one["state"] != State.READY and one["store"] != CACHE]
    )


def _set_progress(
    tx: Transaction, image_id: str, importing: Sequence[str], failed: Sequence[str]
) -> None:
    images.put(
        tx,
        image_id,
        os_glance_importing_to_stores=",".join(importing),
        os_glance_failed_import=",".join(failed),
        updated_at=tx.now(),
    )
