"""Alarms: their storage, evaluation and history."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final
from urllib.parse import urlsplit

from sqlalchemy import ColumnElement, Table, delete, insert, select, true, update

from atoll.failures import Failure, ForbiddenError, InvalidError
from atoll.json_types import Json
from atoll.listing import Page
from atoll.log import get_logger
from atoll.sql.transaction import Caller
from atoll.sql.typed_table import RowT, TypedTable
from atoll.times import format_time_ms
from metering import model
from metering.errors import AlarmNotFoundError
from metering.measures.budget import Budget
from metering.model import AlarmRow
from metering.service import aggregates, metrics, resources, series
from metering.service.aggregates import FillPolicy, Operand
from metering.service.alarm_rules import (
    RULES,
    UNKNOWN,
    OfMetrics,
    OfResource,
    OfResources,
    Threshold,
    check_rule,
    join,
    leaves,
    next_state,
)
from metering.service.series import Period
from metering.service.transaction import Transaction

ALARMS, CHANGES, CALLS = model.alarms, model.alarm_changes, model.alarm_calls
CHANGES_MAX: Final = 200
"""History entries that are kept for each alarm."""
ACTIONS: Final = {
    "ok": "ok_actions",
    "alarm": "alarm_actions",
    UNKNOWN: "insufficient_data_actions",
}
ACTIONS_MAX: Final = 10
DROPPED_MAX: Final = 500
"""History entries that are deleted in one transaction."""
LOG: Final = "log"

log = get_logger()


def visible(tx: Transaction, table: Table) -> ColumnElement[bool]:
    """Return the SQL condition for the alarms or history entries that the caller may see."""
    return true() if tx.caller.is_admin else table.c.project_id == tx.caller.project_id


def get(tx: Transaction, alarm_id: str) -> AlarmRow:
    """Return an alarm; raise `AlarmNotFoundError` unless the caller may see it."""
    alarm = tx.row(select(ALARMS).where(ALARMS.c.id == alarm_id, visible(tx, ALARMS)), AlarmRow)
    if alarm is None:
        raise AlarmNotFoundError(alarm_id)
    return alarm


def find(
    tx: Transaction, table: TypedTable[RowT], page: Page, *conditions: ColumnElement[bool]
) -> list[RowT]:
    """Return a page of the alarms or history entries that the caller may see."""
    return tx.find_page(table, page, visible(tx, table), *conditions)[0]


def create(tx: Transaction, fields: Mapping[str, Any], hosts: Sequence[str]) -> AlarmRow:
    """Create an alarm.

    Args:
        fields: its attributes, including `rule` and `actions`.
        hosts: the hosts that alarms may call.

    Raises:
        InvalidError: the rule or an action is invalid.
        ForbiddenError: it would belong to another project.
    """
    tx.check_quota("alarms", ALARMS, "project_id")
    row = tx.create(
        ALARMS,
        **_checked(tx, fields, hosts),
        state_reason="Not evaluated yet",
        state_timestamp=tx.now(),
    )
    _record(tx, row, "creation", {"name": row["name"], "type": row["type"], "rule": row["rule"]})
    return row


def change(
    tx: Transaction, alarm_id: str, fields: Mapping[str, Any], hosts: Sequence[str]
) -> AlarmRow:
    """Replace the attributes of an alarm; raises the errors of `create`."""
    old = get(tx, alarm_id)
    stored = dict(old)
    values = _checked(tx, fields, hosts, old)
    changed = {name: value for name, value in values.items() if value != stored[name]}
    changed.pop("timestamp", None)
    if not changed:
        return old
    tx.change(ALARMS, alarm_id, **values)
    new = tx.where(ALARMS, id=alarm_id)[0]
    _record(tx, new, "rule change", changed)
    return new


def remove(tx: Transaction, alarm_id: str) -> None:
    """Delete an alarm. Its history stays until `drop_old_history` deletes it."""
    alarm = get(tx, alarm_id)
    tx.connection.execute(delete(ALARMS).where(ALARMS.c.id == alarm_id))
    _record(tx, alarm, "deletion", {"name": alarm["name"], "state": alarm["state"]})


def drop_old_history(tx: Transaction, before_ms: int) -> int:
    """Delete some history entries of deleted alarms from before a time; return their number."""
    is_old = CHANGES.c.timestamp < format_time_ms(before_ms, tx.TIME_FORMAT)
    is_orphan = CHANGES.c.alarm_id.not_in(select(ALARMS.c.id))
    ids = tx.column(select(CHANGES.c.id).where(is_old, is_orphan).limit(DROPPED_MAX))
    tx.remove(CHANGES, *ids)
    return len(ids)


def set_state(tx: Transaction, alarm_id: str, state: str) -> None:
    """Set an alarm's state manually, without running its actions."""
    _set_state(tx, get(tx, alarm_id), state, "Manually set via API")


def enabled_ids(tx: Transaction) -> dict[str, list[str]]:
    """Return the sorted ids of the enabled alarms, by project."""
    by_project: dict[str, list[str]] = {}
    query = select(ALARMS.c.project_id, ALARMS.c.id).where(ALARMS.c.enabled)
    for project_id, alarm_id in tx.connection.execute(query):
        by_project.setdefault(project_id, []).append(alarm_id)
    return {project_id: sorted(ids) for project_id, ids in by_project.items()}


def evaluate(tx: Transaction, alarm_id: str) -> tuple[AlarmRow, str, str] | None:
    """Evaluate an alarm on the latest measures, without writing anything.

    Returns:
        The alarm, its state and the reason if its actions are due; otherwise None.
    """
    alarm = tx.row(select(ALARMS).where(ALARMS.c.id == alarm_id, ALARMS.c.enabled), AlarmRow)
    if alarm is None:
        return None
    state, reason = _evaluate(tx, alarm)
    is_repeated = alarm["repeat_actions"] and alarm["actions"].get(state)
    return (alarm, state, reason) if state != alarm["state"] or is_repeated else None


def act(tx: Transaction, alarm: AlarmRow, state: str, reason: str, hosts: Sequence[str]) -> None:
    """Store an alarm's evaluated state, and queue the actions of that state."""
    current = tx.row(select(ALARMS).where(ALARMS.c.id == alarm["id"], ALARMS.c.enabled), AlarmRow)
    if current is None or current["rule"] != alarm["rule"]:
        return  # it changed during the evaluation, and will be evaluated again
    if state != current["state"]:
        _set_state(tx, current, state, reason)
    body = {
        "alarm_id": current["id"],
        "alarm_name": current["name"],
        "severity": current["severity"],
        "previous": current["state"],
        "current": state,
        "reason": reason,
        "reason_data": {"type": current["type"]},
    }
    for url in current["actions"].get(state, ()):
        if url.lower().startswith(f"{LOG}:"):
            log.info("alarm notification", **body)
        elif is_allowed(url, hosts):
            tx.connection.execute(insert(CALLS).values(url=url, body=body, due_ms=0))


def is_allowed(url: str, hosts: Sequence[str]) -> bool:
    """Return whether a URL is plain HTTP or HTTPS to one of the hosts that the operator allows."""
    if not (url.isascii() and url.isprintable()) or " " in url:
        return False  # not valid in a request line
    try:
        parts = urlsplit(url)
        is_plain = parts.scheme in ("http", "https") and parts.username is None
        return is_plain and parts.port != 0 and parts.hostname in hosts
    except ValueError:
        return False


def _evaluate(tx: Transaction, alarm: AlarmRow) -> tuple[str, str]:
    """Evaluate an alarm with its owner's rights; return the state and the reason."""
    owner = Caller(user_id=alarm["user_id"], project_id=alarm["project_id"], is_admin=False)
    as_owner = replace(tx, caller=owner)
    states, reasons, budget = [], [], Budget()
    for leaf in leaves(alarm["rule"]):
        fields = dict(leaf)
        rule = RULES[fields.pop("type", alarm["type"])].model_validate(fields)
        try:
            values = _values(as_owner, rule, budget)
        except Failure as failure:
            states.append(UNKNOWN)
            reasons.append(str(failure))
            continue
        states.append(next_state(rule, values, alarm["state"]))
        latest = f"{values[-1]:g}" if values else "missing"
        limit = f"{rule.comparison_operator} {rule.threshold:g}"
        reasons.append(f"the latest value is {latest}, and the condition is {limit}")
    return join(alarm["rule"], iter(states)), "; ".join(reasons)[:255]


def _values(tx: Transaction, rule: Threshold, budget: Budget) -> list[float]:
    """Return the values that a rule compares, oldest first.

    Raises:
        Failure: a metric is missing, or does not keep them.
    """
    method, length_s = rule.aggregation_method, rule.granularity
    start_s = tx.moment.wall_ms // 1000 - length_s * (rule.evaluation_periods + 1)
    period = Period(start_s=start_s, granularity_s=length_s)
    if isinstance(rule, OfResource):
        resource = resources.get(tx, rule.resource_type, rule.resource_id)
        metric = metrics.get_named(tx, resource, rule.metric)
        return [value for _, _, value in series.read(tx, metric, method, period, budget)]
    operands: Sequence[Operand] = ()
    if isinstance(rule, OfMetrics):
        selectors = [(one, method) for one in rule.metrics]
        operands = aggregates.by_id(tx, selectors)
    elif isinstance(rule, OfResources):
        selectors = [(rule.metric, method)]
        pairs = aggregates.by_search(tx, rule.resource_type, rule.query, selectors)
        operands = [one for _, one in pairs]
    if not operands:
        return []
    tree = ["aggregate", method, ["metric", *map(list, selectors)]]
    filling = FillPolicy(needed_overlap=0.0)
    (grid,) = aggregates.compute(tx, tree, operands, period, filling, budget)
    return [row[0] for row in grid.rows]


def _checked(
    tx: Transaction,
    fields: Mapping[str, Any],
    hosts: Sequence[str],
    old: AlarmRow | None = None,
) -> Json:
    """Validate an alarm's attributes from a request, and return its column values."""
    owner = {
        name: fields[name] or (old and old.get(name)) or getattr(tx.caller, name)
        for name in ("project_id", "user_id")
    }
    if not tx.caller.is_admin and owner["project_id"] != tx.caller.project_id:
        raise ForbiddenError("Only administrators can create alarms for other projects.")
    for urls in fields["actions"].values():
        _check_actions(urls, hosts)
    plain = ("name", "type", "description", "severity", "enabled", "repeat_actions", "state")
    return {
        **{name: fields[name] for name in plain},
        **owner,
        "actions": fields["actions"],
        "rule": check_rule(fields["type"], fields["rule"]),
        "timestamp": tx.now(),
    }


def _check_actions(urls: Sequence[str], hosts: Sequence[str]) -> None:
    if len(urls) > ACTIONS_MAX:
        raise InvalidError(f"An alarm has at most {ACTIONS_MAX} actions for each state.")
    for url in urls:
        is_log = url.lower().startswith(f"{LOG}:")
        if len(url) > 2048 or not (is_log or is_allowed(url, hosts)):
            allowed = ", ".join(hosts) or "none"
            raise InvalidError(
                f"Unsupported action {url[:100]!r}: use log:, or http or https to a host in "
                f"metering.alarm_hosts ({allowed})."
            )


def _set_state(tx: Transaction, alarm: AlarmRow, state: str, reason: str) -> None:
    values = {"state": state, "state_reason": reason, "state_timestamp": tx.now()}
    tx.connection.execute(update(ALARMS).where(ALARMS.c.id == alarm["id"]).values(values))
    _record(tx, alarm, "state transition", {"state": state, "transition_reason": reason})


def _record(tx: Transaction, alarm: AlarmRow, type_: str, detail: Mapping[str, Any]) -> None:
    """Add an entry to an alarm's history, and delete the oldest beyond `CHANGES_MAX`."""
    row = {
        "id": tx.new_id(),
        "alarm_id": alarm["id"],
        "type": type_,
        "detail": dict(detail),
        "project_id": alarm["project_id"],
        "user_id": tx.caller.user_id,
        "timestamp": tx.now(),
    }
    tx.connection.execute(insert(CHANGES).values(row))
    of_alarm = CHANGES.c.alarm_id == alarm["id"]
    newest = select(CHANGES.c.timestamp).where(of_alarm).order_by(CHANGES.c.timestamp.desc())
    if oldest := tx.row(newest.offset(CHANGES_MAX).limit(1)):
        is_old = CHANGES.c.timestamp <= oldest["timestamp"]
        tx.connection.execute(delete(CHANGES).where(of_alarm, is_old))
