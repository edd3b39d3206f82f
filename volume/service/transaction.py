"""The transaction of the volume service."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from sqlalchemy import Table

from atoll.agent.loop import wake_up
from atoll.failures import ForbiddenError
from atoll.sql import notify, transaction
from atoll.sql.typed_table import RowT, TypedTable
from atoll.times import TimeFormat
from volume.errors import NotFoundError
from volume.protocol import CHANGED
from volume.settings import OVER_SUBSCRIPTION_RATIO


@dataclass(kw_only=True, eq=False)
class Transaction(transaction.Transaction):
    """A transaction that wakes the agents whose tasks it changed.

    Attributes:
        client_deadline_ms: the deadline, since 1970, of a state that starts to wait for a client.
        woken: names of the back ends whose tasks changed.
        excused_ms: how much of a back end's silence does not count; see `atoll.agent.contact`.
        can_encrypt: returns whether the feature `VOLUME_ENCRYPTION` is active.
    """

    TIME_FORMAT = TimeFormat.MICROSECONDS_NO_ZONE

    client_deadline_ms: int
    over_subscription_ratio: float = OVER_SUBSCRIPTION_RATIO
    woken: set[str] = field(default_factory=set)
    excused_ms: int = 0
    encrypts_by_default: bool = False
    can_encrypt: Callable[[], bool] = bool

    def not_found(self, kind: str, id_: str) -> NotFoundError:
        """Return the error in Cinder's wording."""
        return NotFoundError(kind, id_)

    def insert(self, table: Table, /, **values: object) -> Any:
        """Insert a row; raises ForbiddenError if it needs a project and the token has none."""
        if values.get("project_id") == "":
            raise ForbiddenError("This needs a token for a project.")
        return super().insert(table, **values)

    def late(self, table: TypedTable[RowT]) -> list[RowT]:
        """Return the rows whose deadline has passed."""
        return self.where(table, table.c.deadline_ms.between(1, self.now_ms))

    def finish(self) -> None:
        """Notify the back ends whose tasks changed."""
        if self.woken:
            notify(self.connection, CHANGED, wake_up(self.woken))
