"""The tables of metering: what users see, and what it was counted from.

`resource`, `metric` and `rollup` are what Gnocchi's API shows. `tally`, `reading`, `batch` and
`total` are the cloud's own account of what projects used; nothing that users send gets there.
"""

from __future__ import annotations

from typing import Any

from sqlalchemy import (
    BigInteger,
    Boolean,
    Column,
    Double,
    ForeignKey,
    Integer,
    LargeBinary,
    String,
    Table,
    UniqueConstraint,
)

from atoll.sql import Schema
from atoll.sql.columns import (
    ID_LENGTH,
    json_value,
    key,
    new_metadata,
    number,
    text,
)

NAME_LENGTH = 255
METADATA = new_metadata()


def _made() -> tuple[Column[Any], ...]:
    """Return whose something is: the cloud's own has no user."""
    return (text("created_by_user_id", 64), text("created_by_project_id", 64, index=True))


policies = Table(
    "archive_policy",
    METADATA,
    Column("name", String(NAME_LENGTH), primary_key=True),
    Column("back_window", Integer, nullable=False, default=0),
    json_value("definition", []),
    json_value("aggregation_methods", []),
)
"""`definition` has [granularity in seconds, points] for each rollup that is kept."""

rules = Table(
    "archive_policy_rule",
    METADATA,
    Column("name", String(NAME_LENGTH), primary_key=True),
    text("metric_pattern"),
    Column(
        "archive_policy_name",
        String(NAME_LENGTH),
        ForeignKey("archive_policy.name"),
        nullable=False,
        index=True,
    ),
)

types = Table(
    "resource_type",
    METADATA,
    Column("name", String(NAME_LENGTH), primary_key=True),
    json_value("attributes", {}),
    *_made(),
    Column("is_shared", Boolean, nullable=False, default=False),
)
"""Types that administrators made are shared with all projects."""

resources = Table(
    "resource",
    METADATA,
    key(),
    Column("type", String(NAME_LENGTH), nullable=False, index=True),
    text("original_resource_id"),
    Column("project_id", String(NAME_LENGTH), index=True),
    Column("user_id", String(NAME_LENGTH)),
    number("started_at"),
    Column("ended_at", BigInteger, index=True),
    number("revision_start"),
    *_made(),
    json_value("attributes", {}),
)
"""Times are in microseconds since 1970. `attributes` are those of the resource's type."""

revisions = Table(
    "resource_revision",
    METADATA,
    Column("number", BigInteger().with_variant(Integer, "sqlite"), primary_key=True),
    Column(
        "resource_id",
        String(ID_LENGTH),
        ForeignKey("resource.id", ondelete="CASCADE"),
        nullable=False,
        index=True,
    ),
    number("revision_end"),
    json_value("content", {}),
)
"""What resources were before they were changed."""

metrics = Table(
    "metric",
    METADATA,
    key(),
    Column("name", String(NAME_LENGTH), index=True),
    Column("unit", String(31)),
    Column(
        "resource_id", String(ID_LENGTH), ForeignKey("resource.id", ondelete="CASCADE"), index=True
    ),
    Column(
        "archive_policy_name",
        String(NAME_LENGTH),
        ForeignKey("archive_policy.name"),
        nullable=False,
        index=True,
    ),
    *_made(),
    UniqueConstraint("resource_id", "name"),
)

rollups = Table(
    "rollup",
    METADATA,
    Column(
        "metric_id",
        String(ID_LENGTH),
        ForeignKey("metric.id", ondelete="CASCADE"),
        primary_key=True,
    ),
    Column("granularity_s", Integer, primary_key=True, autoincrement=False),
    Column("begin_s", BigInteger, primary_key=True, autoincrement=False),
    number("points"),
    *(
        Column(name, Double, nullable=False, default=0.0)
        for name in ("weight", "total", "spread", "low", "high", "first", "last")
    ),
    number("first_ms"),
    number("last_ms"),
)
"""Measures of a period; see `metering.measures.rollup`."""

tallies = Table(
    "tally",
    METADATA,
    Column("resource_id", String(ID_LENGTH), primary_key=True),
    text("kind", 64, index=True),
    json_value("changes", []),
    number("counted_ms"),
    number("seen_ms"),
    json_value("events", {}),
    Column("is_over", Boolean, nullable=False, default=False, index=True),
)
"""Each resource's reported usage, the time until which it is counted (`metering.usage.timeline`),
and when it was last seen in its service. `events` has the last total of each cumulative metric.
"""

readings = Table(
    "reading",
    METADATA,
    Column("number", BigInteger, primary_key=True, autoincrement=False),
    text("resource_id", ID_LENGTH),
    text("project_id", 64),
    number("at_ms"),
    number("duration_ms"),
    json_value("amounts", {}),
)
"""What was counted (`metering.usage.readings`). Rows are added and dropped, and never changed."""

batches = Table(
    "batch",
    METADATA,
    Column("number", BigInteger, primary_key=True, autoincrement=False),
    number("first"),
    number("count"),
    number("sealed_ms"),
    *(
        Column(name, LargeBinary, nullable=False, default=b"")
        for name in ("previous", "digests", "content", "signature")
    ),
)

totals = Table(
    "total",
    METADATA,
    Column("project_id", String(64), primary_key=True),
    Column("month", String(7), primary_key=True),
    Column("metric", String(NAME_LENGTH), primary_key=True),
    text("amount", 64),
)
"""What projects used in a month, "2026-12". `amount` is a whole number of units times milliseconds,
or of events. It is text, because it can exceed 64 bits."""

anchors = Table(
    "anchor",
    METADATA,
    Column("boot", String(64), primary_key=True),
    number("wall_ms"),
    number("steady_ms"),
    number("axis_ms"),
)
"""Where each boot stands on the axis of time (`metering.service.monotonic_time`)."""

alarms = Table(
    "alarm",
    METADATA,
    key(),
    text("name", index=True),
    text("type", 64),
    text("description"),
    text("severity", 16),
    Column("enabled", Boolean, nullable=False, default=True),
    Column("repeat_actions", Boolean, nullable=False, default=False),
    text("state", 32),
    text("state_reason"),
    text("state_timestamp", 26),
    text("timestamp", 26),
    text("project_id", 64, index=True),
    text("user_id", 64),
    json_value("rule", {}),
    json_value("actions", {}),
)
"""`actions` has the URLs that are called when an alarm gets into a state."""

alarm_changes = Table(
    "alarm_change",
    METADATA,
    key(),
    text("alarm_id", ID_LENGTH, index=True),
    text("type", 32),
    json_value("detail", {}),
    text("project_id", 64, index=True),
    text("user_id", 64),
    text("timestamp", 26, index=True),
)
"""What became of alarms, also of deleted ones."""

alarm_calls = Table(
    "alarm_call",
    METADATA,
    Column("number", BigInteger().with_variant(Integer, "sqlite"), primary_key=True),
    Column("url", String(2048), nullable=False),
    json_value("body", {}),
    number("tries"),
    number("due_ms"),
)
"""Calls of alarms that nobody has answered yet."""

SCHEMA = Schema("metering", METADATA, "metering.migrations")
