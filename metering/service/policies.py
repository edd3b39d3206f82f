"""Archive policies: which rollups of a metric are kept, for how long, and the rules that choose."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final

from sqlalchemy import delete, insert, select, update

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from metering import model
from metering.errors import MissingError, TakenError
from metering.measures.rollup import METHODS
from metering.measures.times import read_duration_s, show_duration
from metering.service.transaction import Transaction

KIND: Final = "Archive policy"
RULE: Final = "Archive policy rule"
USAGE: Final = "usage"
"""The policy of what the cloud counts itself."""
POINTS_MAX: Final = 1_000_000
DEFINITIONS_MAX: Final = 16
_MINUTE_S, _HOUR_S, _DAY_S = 60, 3600, 86_400
BASIC: Final = ("mean", "min", "max", "sum", "std", "count")
"""Methods of a policy that names none."""
DEFAULTS: Final[Mapping[str, Sequence[tuple[int, int]]]] = {
    "low": ((5 * _MINUTE_S, 30 * 288),),
    "medium": ((_MINUTE_S, 7 * 1440), (_HOUR_S, 365 * 24)),
    "high": ((1, 3600), (_MINUTE_S, 7 * 1440), (_HOUR_S, 365 * 24)),
    USAGE: ((_HOUR_S, 62 * 24), (_DAY_S, 5 * 365)),
}
"""Name → (granularity in seconds, points) of the policies that a new cloud has."""


def prepare(tx: Transaction) -> None:
    """Make the first policies, and the rule that lets metrics without a policy have one."""
    there = {row["name"] for row in tx.rows(select(model.policies.c.name))}
    new = [
        {
            "name": name,
            "back_window": 0,
            "definition": [list(one) for one in definition],
            "aggregation_methods": list(BASIC),
        }
        for name, definition in DEFAULTS.items()
        if name not in there
    ]
    if new:
        tx.connection.execute(insert(model.policies), new)
    if not there:
        rule = {"name": "default", "metric_pattern": "*", "archive_policy_name": "low"}
        tx.connection.execute(insert(model.rules).values(rule))


def get(tx: Transaction, name: str) -> Json:
    """Return a policy.

    Raises:
        MissingError: there is none.
    """
    found = tx.row(select(model.policies).where(model.policies.c.name == name))
    if found is None:
        raise MissingError(KIND, name)
    return found


def list_all(tx: Transaction) -> list[Json]:
    """Return all policies."""
    return tx.rows(select(model.policies).order_by(model.policies.c.name))


def create(tx: Transaction, told: Mapping[str, Any]) -> Json:
    """Make a policy.

    Raises:
        InvalidError: a definition or method cannot be.
        TakenError: there is one of that name.
    """
    row = {
        "name": told["name"],
        "back_window": told["back_window"],
        "definition": _definition(told["definition"]),
        "aggregation_methods": _methods(told["aggregation_methods"]),
    }
    if tx.row(select(model.policies.c.name).where(model.policies.c.name == row["name"])):
        raise TakenError(KIND, row["name"])
    tx.connection.execute(insert(model.policies).values(row))
    return row


def change(tx: Transaction, name: str, definition: Sequence[Mapping[str, Any]]) -> Json:
    """Change how many periods a policy keeps; the periods stay as long as they are.

    Raises:
        InvalidError: they would not.
    """
    policy, new = get(tx, name), _definition(definition)
    problem = ""
    if len(new) != len(policy["definition"]):
        problem = "Cannot add or drop granularities"
    for (old_s, _), (new_s, _) in zip(policy["definition"], new, strict=False):
        if old_s != new_s:
            problem = problem or f"{float(old_s)} granularity interval was changed"
    if problem:
        raise InvalidError(f"{KIND} {name} does not support change: {problem}")
    is_it = model.policies.c.name == name
    tx.connection.execute(update(model.policies).where(is_it).values(definition=new))
    return {**policy, "definition": new}


def remove(tx: Transaction, name: str) -> None:
    """Delete a policy.

    Raises:
        MissingError: there is none.
        ConflictError: a metric or a rule needs it.
    """
    get(tx, name)
    for table in (model.metrics, model.rules):
        if name == USAGE or tx.row(select(table).where(table.c.archive_policy_name == name)):
            raise ConflictError(f"{KIND} {name} is still in use")
    tx.connection.execute(delete(model.policies).where(model.policies.c.name == name))


def show(policy: Json) -> Json:
    """Return a policy as Gnocchi shows it."""
    definition = [
        {
            "granularity": show_duration(granularity_s),
            "points": points,
            "timespan": show_duration(granularity_s * points),
        }
        for granularity_s, points in policy["definition"]
    ]
    return {**policy, "definition": definition}


def granularities(policy: Json) -> list[int]:
    """Return the lengths of the periods that a policy keeps, in seconds."""
    return [granularity_s for granularity_s, _ in policy["definition"]]


def list_rules(tx: Transaction) -> list[Json]:
    """Return all rules, those with the longest patterns first, as they are tried."""
    found = tx.rows(select(model.rules))
    return sorted(found, key=lambda rule: (-len(rule["metric_pattern"]), rule["name"]))


def get_rule(tx: Transaction, name: str) -> Json:
    """Return a rule.

    Raises:
        MissingError: there is none.
    """
    found = tx.row(select(model.rules).where(model.rules.c.name == name))
    if found is None:
        raise MissingError(RULE, name)
    return found


def create_rule(tx: Transaction, rule: Json) -> Json:
    """Make a rule.

    Raises:
        TakenError: there is one of that name.
        InvalidError: there is no such policy.
    """
    if tx.row(select(model.rules.c.name).where(model.rules.c.name == rule["name"])):
        raise TakenError(RULE, rule["name"])
    _check_policy(tx, rule["archive_policy_name"])
    tx.connection.execute(insert(model.rules).values(rule))
    return rule


def rename_rule(tx: Transaction, name: str, new: str) -> Json:
    """Give a rule another name.

    Raises:
        MissingError: there is none.
        InvalidError: another rule has that name.
    """
    rule = get_rule(tx, name)
    if tx.row(select(model.rules.c.name).where(model.rules.c.name == new)):
        reason = f"{RULE} {new} already exists."
        raise InvalidError(f"{RULE} {name} does not support change: {reason}")
    tx.connection.execute(update(model.rules).where(model.rules.c.name == name).values(name=new))
    return {**rule, "name": new}


def remove_rule(tx: Transaction, name: str) -> None:
    """Delete a rule.

    Raises:
        MissingError: there is none.
    """
    get_rule(tx, name)
    tx.connection.execute(delete(model.rules).where(model.rules.c.name == name))


def policy_of(tx: Transaction, metric: str, wanted: str | None) -> str:
    """Return the policy of a new metric: the one that is asked for, or what a rule says.

    Raises:
        InvalidError: there is no such policy, or no rule for such a name.
    """
    if wanted is not None:
        _check_policy(tx, wanted)
        return wanted
    for rule in list_rules(tx):
        if fnmatchcase(metric, rule["metric_pattern"]):
            return str(rule["archive_policy_name"])
    raise InvalidError(
        "No archive policy name specified and no archive policy rule found matching the metric "
        f"name {metric or None}"
    )


def _check_policy(tx: Transaction, name: str) -> None:
    if tx.row(select(model.policies.c.name).where(model.policies.c.name == name)) is None:
        raise InvalidError(f"{KIND} {name} does not exist")


def _definition(told: Sequence[Mapping[str, Any]]) -> list[list[int]]:
    """Return [granularity in seconds, points] of each rollup, the finest first."""
    if not 1 <= len(told) <= DEFINITIONS_MAX:
        raise InvalidError(f"An archive policy has 1 to {DEFINITIONS_MAX} definitions.")
    found = [_one_definition(one) for one in told]
    if len({granularity_s for granularity_s, _ in found}) < len(found):
        raise InvalidError("Each granularity of an archive policy can stand only once.")
    return sorted(found)


def _one_definition(told: Mapping[str, Any]) -> list[int]:
    known = {name: value for name, value in told.items() if value is not None}
    if len(known) < 2:
        raise InvalidError("A definition needs two of granularity, points and timespan.")
    points = known.get("points")
    seconds = {
        name: read_duration_s(known[name]) for name in ("granularity", "timespan") if name in known
    }
    if any(value <= 0 for value in (*seconds.values(), 1 if points is None else points)):
        raise InvalidError("Granularity, points and timespan must be greater than 0.")
    if "granularity" not in seconds:
        seconds["granularity"] = seconds["timespan"] / (points or 1)
    granularity_s = seconds["granularity"]
    if granularity_s != int(granularity_s) or granularity_s >= 2**31:
        raise InvalidError(f"A granularity is in whole seconds, not {granularity_s:g}.")
    number = (
        int(seconds["timespan"] // granularity_s) if "timespan" in seconds else int(points or 0)
    )
    if points is not None and number != points:
        raise InvalidError("The timespan is not granularity times points.")
    if not 1 <= number <= POINTS_MAX:
        raise InvalidError(f"A definition has 1 to {POINTS_MAX} points, not {number}.")
    return [int(granularity_s), number]


def _methods(told: Sequence[str] | None) -> list[str]:
    """Return aggregation methods; as in Gnocchi, "-std" leaves one out of the usual ones."""
    wanted = list(told or BASIC)
    if all(name.startswith("-") for name in wanted):
        left_out = {name.removeprefix("-") for name in wanted}
        wanted = [name for name in BASIC if name not in left_out]
    for name in wanted:
        if name not in METHODS:
            raise InvalidError(
                f"Aggregation method {name[:50]!r} is not there; there are {', '.join(METHODS)}."
            )
    return list(dict.fromkeys(wanted))
