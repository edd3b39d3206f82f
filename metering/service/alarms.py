"""Alarms: kept, changed and judged, with a history of what became of them."""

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
from atoll.sql.paging import Rows, read_page
from atoll.sql.transaction import Caller
from metering import model
from metering.errors import AlarmMissingError
from metering.measures.budget import Budget
from metering.service import aggregates, metrics, resources, series
from metering.service.aggregates import Filling, Named
from metering.service.alarm_rules import (
    RULES,
    UNKNOWN,
    OfMetrics,
    OfResource,
    OfResources,
    Threshold,
    check_rule,
    join,
    judge,
    leaves,
)
from metering.service.series import Period
from metering.service.transaction import Transaction

ALARMS, CHANGES, CALLS = model.alarms, model.alarm_changes, model.alarm_calls
CHANGES_MAX: Final = 200
"""Changes that are kept of an alarm."""
ACTIONS: Final = {
    "ok": "ok_actions",
    "alarm": "alarm_actions",
    UNKNOWN: "insufficient_data_actions",
}
ACTIONS_MAX: Final = 10
LOG: Final = "log"

log = get_logger()


def seen(tx: Transaction, table: Table) -> ColumnElement[bool]:
    """Return the condition of the alarms, or changes of them, that the caller sees."""
    return true() if tx.caller.is_admin else table.c.project_id == tx.caller.project_id


def get(tx: Transaction, alarm_id: str) -> Json:
    """Return an alarm.

    Raises:
        AlarmMissingError: there is none that the caller sees.
    """
    found = tx.row(select(ALARMS).where(ALARMS.c.id == alarm_id, seen(tx, ALARMS)))
    if found is None:
        raise AlarmMissingError(alarm_id)
    return found


def find(tx: Transaction, table: Table, page: Page, *conditions: ColumnElement[bool]) -> Rows:
    """Return a page of the alarms, or changes of them, that the caller sees."""
    wanted = select(table).where(seen(tx, table), *conditions)
    return read_page(tx.connection, wanted, table, page)


def create(tx: Transaction, told: Mapping[str, Any], hosts: Sequence[str]) -> Json:
    """Make an alarm.

    Args:
        tx: the transaction.
        told: its attributes, with its `rule` and `actions`.
        hosts: that alarms may call.

    Raises:
        InvalidError: its rule or an action cannot be.
        ForbiddenError: it would be another project's.
    """
    tx.check_quota("alarms", ALARMS, "project_id")
    row = {
        **_checked(tx, told, hosts),
        "id": tx.new_id(),
        "state_reason": "Not evaluated yet",
        "state_timestamp": tx.now(),
    }
    tx.connection.execute(insert(ALARMS).values(row))
    _note(tx, row, "creation", {"name": row["name"], "type": row["type"], "rule": row["rule"]})
    return row


def change(tx: Transaction, alarm_id: str, told: Mapping[str, Any], hosts: Sequence[str]) -> Json:
    """Replace the attributes of an alarm.

    Raises:
        InvalidError: its rule or an action cannot be.
        ForbiddenError: it would be another project's.
    """
    old = get(tx, alarm_id)
    new = {**old, **_checked(tx, told, hosts, old)}
    changed = {name: value for name, value in new.items() if value != old[name]}
    changed.pop("timestamp", None)
    if changed:
        is_it = ALARMS.c.id == alarm_id
        tx.connection.execute(update(ALARMS).where(is_it).values(new))
        _note(tx, new, "rule change", changed)
    return new


def remove(tx: Transaction, alarm_id: str) -> None:
    """Delete an alarm. Its history stays for some time."""
    alarm = get(tx, alarm_id)
    tx.connection.execute(delete(ALARMS).where(ALARMS.c.id == alarm_id))
    _note(tx, alarm, "deletion", {"name": alarm["name"], "state": alarm["state"]})


def set_state(tx: Transaction, alarm_id: str, state: str) -> None:
    """Put an alarm into a state by hand; nobody is called."""
    _transit(tx, get(tx, alarm_id), state, "Manually set via API")


def enabled_ids(tx: Transaction) -> list[str]:
    """Return the ids of the alarms that are to be judged."""
    return list(tx.connection.scalars(select(ALARMS.c.id).where(ALARMS.c.enabled)))


def judge_one(tx: Transaction, alarm_id: str) -> tuple[Json, str, str] | None:
    """Judge an alarm by its latest values; nothing is written.

    Returns:
        The alarm, its new state and the reason if it is to act; otherwise None.
    """
    alarm = tx.row(select(ALARMS).where(ALARMS.c.id == alarm_id, ALARMS.c.enabled))
    if alarm is None:
        return None
    state, reason = _judge(tx, alarm)
    is_repeated = alarm["repeat_actions"] and alarm["actions"].get(state)
    return (alarm, state, reason) if state != alarm["state"] or is_repeated else None


def act(tx: Transaction, alarm: Json, state: str, reason: str, hosts: Sequence[str]) -> None:
    """Have an alarm get into a state, and call whom it is to call then."""
    now = tx.row(select(ALARMS).where(ALARMS.c.id == alarm["id"], ALARMS.c.enabled))
    if now is None or now["rule"] != alarm["rule"]:
        return  # it was changed meanwhile, and is judged again soon
    if state != now["state"]:
        _transit(tx, now, state, reason)
    body = {
        "alarm_id": now["id"],
        "alarm_name": now["name"],
        "severity": now["severity"],
        "previous": now["state"],
        "current": state,
        "reason": reason,
        "reason_data": {"type": now["type"]},
    }
    for url in now["actions"].get(state, ()):
        if urlsplit(url).scheme == LOG:
            log.info("an alarm went off", **body)
        elif is_allowed(url, hosts):
            tx.connection.execute(insert(CALLS).values(url=url, body=body, due_ms=0))


def is_allowed(url: str, hosts: Sequence[str]) -> bool:
    """Return whether alarms may call an address: only hosts that the operator names."""
    if not (url.isascii() and url.isprintable()) or " " in url:
        return False  # it would not fit into a request
    try:
        parts = urlsplit(url)
        is_plain = parts.scheme in ("http", "https") and parts.username is None
        return is_plain and parts.port != 0 and parts.hostname in hosts
    except ValueError:
        return False


def _judge(tx: Transaction, alarm: Json) -> tuple[str, str]:
    """Return the state that an alarm is in by its values, and why."""
    owner = Caller(user_id=alarm["user_id"], project_id=alarm["project_id"], is_admin=False)
    mine = replace(tx, caller=owner)
    states, reasons, budget = [], [], Budget()
    for told in leaves(alarm["rule"]):
        fields = dict(told)
        rule = RULES[fields.pop("type", alarm["type"])].model_validate(fields)
        try:
            values = _values(mine, rule, budget)
        except Failure as failure:
            states.append(UNKNOWN)
            reasons.append(str(failure))
            continue
        states.append(judge(rule, values, alarm["state"]))
        latest = f"{values[-1]:g}" if values else "nothing"
        limit = f"{rule.comparison_operator} {rule.threshold:g}"
        reasons.append(f"the latest value is {latest}, and the alarm is for {limit}")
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
    named: Sequence[Named] = ()
    if isinstance(rule, OfMetrics):
        asked = [(one, method) for one in rule.metrics]
        named = aggregates.by_id(tx, asked)
    elif isinstance(rule, OfResources):
        asked = [(rule.metric, method)]
        found = aggregates.by_search(tx, rule.resource_type, rule.query, asked)
        named = [one for _, one in found]
    if not named:
        return []
    tree = ["aggregate", method, ["metric", *map(list, asked)]]
    filling = Filling(needed_overlap=0.0)
    (grid,) = aggregates.compute(tx, tree, named, period, filling, budget)
    return [row[0] for row in grid.rows]


def _checked(
    tx: Transaction,
    told: Mapping[str, Any],
    hosts: Sequence[str],
    old: Mapping[str, Any] | None = None,
) -> Json:
    """Return the columns that follow from what a request says."""
    owner = {
        name: told[name] or (old or {}).get(name) or getattr(tx.caller, name)
        for name in ("project_id", "user_id")
    }
    if not tx.caller.is_admin and owner["project_id"] != tx.caller.project_id:
        raise ForbiddenError("Only administrators make alarms for other projects.")
    for urls in told["actions"].values():
        _check_actions(urls, hosts)
    plain = ("name", "type", "description", "severity", "enabled", "repeat_actions", "state")
    return {
        **{name: told[name] for name in plain},
        **owner,
        "actions": told["actions"],
        "rule": check_rule(told["type"], told["rule"]),
        "timestamp": tx.now(),
    }


def _check_actions(urls: Sequence[str], hosts: Sequence[str]) -> None:
    if len(urls) > ACTIONS_MAX:
        raise InvalidError(f"An alarm has at most {ACTIONS_MAX} actions for each state.")
    for url in urls:
        if urlsplit(url).scheme != LOG and (len(url) > 2048 or not is_allowed(url, hosts)):
            allowed = ", ".join(hosts) or "none"
            raise InvalidError(
                f"Unsupported action {url[:100]!r}: use log:, or http or https to a host that "
                f"metering.alarm_hosts names; it names {allowed}."
            )


def _transit(tx: Transaction, alarm: Json, state: str, reason: str) -> None:
    values = {"state": state, "state_reason": reason, "state_timestamp": tx.now()}
    tx.connection.execute(update(ALARMS).where(ALARMS.c.id == alarm["id"]).values(values))
    _note(tx, alarm, "state transition", {"state": state, "transition_reason": reason})


def _note(tx: Transaction, alarm: Json, type_: str, detail: Mapping[str, Any]) -> None:
    """Keep what became of an alarm."""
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
    mine = CHANGES.c.alarm_id == alarm["id"]
    newest = select(CHANGES.c.timestamp).where(mine).order_by(CHANGES.c.timestamp.desc())
    if oldest := tx.row(newest.offset(CHANGES_MAX).limit(1)):
        is_old = CHANGES.c.timestamp <= oldest["timestamp"]
        tx.connection.execute(delete(CHANGES).where(mine, is_old))
