"""Metering labels, which count traffic through the gateways of one project's or all routers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from ipaddress import ip_network

from sqlalchemy import select, update

from atoll.json_types import Json
from atoll.usage import Usage
from net import model
from net.errors import AlreadyExists, InvalidInput, LabelNotFound, LabelRuleNotFound, TooMany
from net.model.rows import MeteringLabelRow, MeteringRuleRow, RouterRow
from net.protocol.networks import METERS_MAX, Meter, Traffic
from net.service.ip import parse_range
from net.service.resource import ResourceType, pick
from net.service.transaction import Transaction

LABELS = ResourceType("metering label", model.metering_labels, not_found=LabelNotFound)
RULES = ResourceType("metering label rule", model.metering_rules, not_found=LabelRuleNotFound)

_PREFIXES = ("remote_ip_prefix", "source_ip_prefix", "destination_ip_prefix")


def create(tx: Transaction, body: Json) -> MeteringLabelRow:
    """Create a metering label; it counts nothing until it has rules."""
    alike = pick(body, "shared" if body.get("shared") else "project_id")
    if tx.count(LABELS.table, **alike) >= METERS_MAX:
        raise TooMany("project", METERS_MAX, "metering labels, and as many shared ones")
    return LABELS.create(tx, body)


def remove(tx: Transaction, row: MeteringLabelRow) -> None:
    """Delete a metering label and its rules."""
    LABELS.remove(tx, row)
    _touch(tx, row)


def create_rule(tx: Transaction, body: Json) -> MeteringRuleRow:
    """Add a rule that includes traffic in a metering label, or excludes it."""
    label = LABELS.get_owned(tx, body["metering_label_id"])
    ranges = {name: parse_range(body[name]) for name in _PREFIXES if body.get(name)}
    if not ranges or ("remote_ip_prefix" in ranges and len(ranges) > 1):
        raise InvalidInput(
            "specify either remote_ip_prefix, or source_ip_prefix or destination_ip_prefix"
        )
    if len({one.version for one in ranges.values()}) > 1:
        raise InvalidInput("source and destination are of different IP versions")
    rule = dict.fromkeys(_PREFIXES) | {name: str(one) for name, one in ranges.items()}
    rule |= pick(body, "direction", "metering_label_id")
    if tx.count(RULES.table, **rule):
        raise AlreadyExists("rule for this traffic")
    if tx.count(RULES.table, metering_label_id=label["id"]) >= METERS_MAX:
        raise TooMany("metering label", METERS_MAX, "rules")
    _touch(tx, label)
    return RULES.create(tx, body | rule | pick(label, "project_id"))


def remove_rule(tx: Transaction, row: MeteringRuleRow) -> None:
    """Delete a metering label rule."""
    RULES.remove(tx, row)
    _touch(tx, LABELS.get(tx, row["metering_label_id"]))


def meters_of(tx: Transaction, router: RouterRow) -> Iterator[Meter]:
    """Yield the meters in a router's desired state."""
    table = LABELS.table
    for label in tx.where(table, table.c.shared | (table.c.project_id == router["project_id"])):
        rules = tx.where(RULES.table, metering_label_id=label["id"])
        yield Meter(
            id=label["id"],
            counted=tuple(_traffic(one) for one in rules if not one["excluded"]),
            excluded=tuple(_traffic(one) for one in rules if one["excluded"]),
        )


def record_counters(tx: Transaction, host: str, metered: Mapping[str, Mapping[str, int]]) -> None:
    """Store a host's counters: router id → label id → bytes since the router moved there."""
    for id_, row in tx.by_id(model.routers, metered).items():
        if row["host"] == host and row["metered"] != metered[id_]:
            tx.execute(update(model.routers).filter_by(id=id_).values(metered=metered[id_]))


def list_usage(tx: Transaction) -> list[Usage]:
    """Return the bytes that each label has counted on each router, for metering."""
    names = {row["id"]: row["name"] for row in tx.where(LABELS.table)}
    return [
        Usage(
            kind="network_meter",
            id=f"{label}:{router['id']}",
            project_id=router["project_id"],
            amounts={"network.meter": 1},
            events={"bandwidth": size_bytes},
            about={"display_name": names[label]},
        )
        for router in (tx.where(model.routers) if names else ())
        for label, size_bytes in router["metered"].items()
        if label in names
    ]


def _traffic(rule: MeteringRuleRow) -> Traffic:
    """Convert a metering rule to a packet match. `remote_ip_prefix` matches the tenant's side."""
    inner, source, target = (
        ip_network(prefix) if prefix else None for prefix in pick(rule, *_PREFIXES).values()
    )
    if rule["direction"] == "ingress":
        return Traffic(direction="in", source=source, target=inner or target)
    return Traffic(direction="out", source=inner or source, target=target)


def _touch(tx: Transaction, label: MeteringLabelRow) -> None:
    scope = {} if label["shared"] else pick(label, "project_id")
    tx.touch("router", *tx.column(select(model.routers.c.id).filter_by(**scope)))
