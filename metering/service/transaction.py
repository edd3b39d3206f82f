"""The transaction of the metering service, and the ids that it derives from names."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from uuid import UUID, uuid5

from sqlalchemy import ColumnElement, Table, or_, true

from atoll.json_types import Json
from atoll.quotas import check_quota
from atoll.sql import transaction
from atoll.sql.transaction import Caller
from atoll.times import TimeFormat
from atoll.world import Moment
from metering.errors import TooManyThingsError

_NAMESPACE = UUID("51f8c3a4-0f43-4e0c-9a3b-5d7f6f1c2b60")


@dataclass(kw_only=True, eq=False)
class Transaction(transaction.Transaction):
    """A transaction.

    Attributes:
        moment: the transaction's time on both the wall clock and the monotonic clock.
    """

    TIME_FORMAT = TimeFormat.MICROSECONDS_NO_ZONE

    moment: Moment
    now_ms: int = field(init=False)

    def __post_init__(self) -> None:
        """Take the wall time from the moment."""
        self.now_ms = self.moment.wall_ms

    @property
    def now_us(self) -> int:
        """The time in microseconds since 1970, as resources have it."""
        return self.moment.wall_ms * 1000

    def created(self) -> Json:
        """Return the columns that say who made something."""
        return {
            "created_by_user_id": self.caller.user_id,
            "created_by_project_id": self.caller.project_id,
        }

    def check_quota(self, quota: str, table: Table, owner: str = "created_by_project_id") -> None:
        """Raise `TooManyThingsError` unless the caller's project may add a row to a table."""
        count = partial(self.count, table, **{owner: self.caller.project_id})
        limits = self.caller.quotas
        check_quota(limits, quota, count, lambda *_: TooManyThingsError(quota, limits[quota]))

    def sees(self, table: Table) -> ColumnElement[bool]:
        """Return the condition of what the caller sees: their project's, and what it made."""
        if self.caller.is_admin:
            return true()
        mine = self.caller.project_id
        ways = [table.c.created_by_project_id == mine]
        if "project_id" in table.c:
            ways.append(table.c.project_id == mine)
        return or_(*ways)

    def may_change(self, row: Json) -> bool:
        """Return whether the caller may change what somebody made."""
        return self.caller.is_admin or row["created_by_project_id"] == self.caller.project_id


def creator_of(caller: Caller) -> str:
    """Return Gnocchi's name for a creator, "user:project"; empty for the cloud itself."""
    return f"{caller.user_id}:{caller.project_id}" if caller.user_id else ""


def is_counted(row: Mapping[str, Any]) -> bool:
    """Return whether the cloud itself made and counts something, so that nobody may change it."""
    return not row["created_by_user_id"]


def resource_id_of(name: str, creator: str = "") -> str:
    """Return the id of a resource that its creator calls so: the name itself, if it is a UUID."""
    try:
        return str(UUID(name))
    except ValueError:
        return str(uuid5(_NAMESPACE, f"{name}\0{creator}"))


def metric_id_of(resource_id: str, name: str) -> str:
    """Return the id of a metric that the cloud itself counts."""
    return str(uuid5(UUID(resource_id), name))


def chunks(values: list[Any], length: int = 500) -> list[list[Any]]:
    """Return a list in pieces, each short enough for one query."""
    return [values[start : start + length] for start in range(0, len(values), length)]
