"""Aggregates: sets of hosts, whose metadata gives them their zone and their labels."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from sqlalchemy import select

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from compute import model
from compute.errors import NotFoundError
from compute.service.hosts import hosts
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction

AGGREGATES = model.aggregates
ZONE = "availability_zone"


def list_aggregates(tx: Transaction) -> list[Json]:
    """Return all aggregates."""
    return tx.rows(select(AGGREGATES).order_by(AGGREGATES.c.number))


def get(tx: Transaction, number: str) -> Json:
    """Return an aggregate.

    Raises:
        NotFoundError: there is none.
    """
    for found in list_aggregates(tx):
        if number in (str(found["number"]), found["id"]):
            return found
    raise NotFoundError(f"Aggregate {number} could not be found.")


def create(tx: Transaction, name: str, zone: str | None) -> Json:
    """Make an aggregate without hosts."""
    _check_name(tx, name)
    row = {"name": name, "metadata": _merged({}, {ZONE: zone}), "created_ms": tx.now_ms}
    return get(tx, str(tx.insert(AGGREGATES, id=tx.new_id(), **row)))


def change(
    tx: Transaction, number: str, metadata: Mapping[str, str | None], name: str = ""
) -> Json:
    """Rename an aggregate, and set keys of its metadata; None removes one."""
    found = get(tx, number)
    if name not in ("", found["name"]):
        _check_name(tx, name)
    merged = _merged(found["metadata"], metadata)
    return _save(tx, found, found["hosts"], name=name or found["name"], metadata=merged)


def remove(tx: Transaction, number: str) -> None:
    """Delete an aggregate that has no hosts."""
    found = get(tx, number)
    if found["hosts"]:
        raise InvalidError(
            f"Cannot remove aggregate {number}. Reason: Host aggregate is not empty."
        )
    tx.delete(AGGREGATES, AGGREGATES.c.number == found["number"])


def add_host(tx: Transaction, number: str, host: str) -> Json:
    """Put a host into an aggregate."""
    found = get(tx, number)
    if host in found["hosts"]:
        raise ConflictError(f"Aggregate {number} already has host {host}.")
    return _save(tx, found, [host], hosts=[*found["hosts"], host])


def remove_host(tx: Transaction, number: str, host: str) -> Json:
    """Take a host out of an aggregate."""
    found = get(tx, number)
    if host not in found["hosts"]:
        raise NotFoundError(f"Cannot remove host {host} in aggregate {number}")
    return _save(tx, found, [host], hosts=[one for one in found["hosts"] if one != host])


def forget_host(tx: Transaction, host: str) -> None:
    """Take a host out of all aggregates, and out of the cloud. Its tombstones wait for it.

    Raises:
        ConflictError: servers hold room there.
    """
    if tx.row(select(model.allocations).filter_by(host=host)):
        raise ConflictError(
            "Unable to delete compute service that is hosting instances. Migrate or delete the "
            "instances first."
        )
    for found in list_aggregates(tx):
        if host in found["hosts"]:
            remove_host(tx, found["id"], host)
    tx.delete(hosts.HOSTS, hosts.HOSTS.c.name == host)


def _check_name(tx: Transaction, name: str) -> None:
    if tx.row(select(AGGREGATES.c.id).filter_by(name=name)):
        raise ConflictError(f"Aggregate {name} already exists.")


def _merged(old: Json, new: Mapping[str, str | None]) -> Json:
    merged = {key: value for key, value in {**old, **new}.items() if value is not None}
    if ZONE in merged and (not merged[ZONE] or ":" in merged[ZONE]):
        raise InvalidError("The name of an availability zone is not empty, and has no colon.")
    return merged


def _save(tx: Transaction, found: Json, touched: Collection[str], **values: object) -> Json:
    tx.update(AGGREGATES, AGGREGATES.c.id == found["id"], updated_ms=tx.now_ms, **values)
    every = [(set(one["hosts"]), one["metadata"]) for one in list_aggregates(tx)]
    for host in touched:
        _label(tx, host, [metadata for members, metadata in every if host in members])
    return get(tx, found["id"])


def _label(tx: Transaction, host: str, said: Collection[Json]) -> None:
    """Sum up what its aggregates say of a host.

    Raises:
        ConflictError: it would be in two zones, or take a server out of the zone that it asked for.
    """
    zone, *more = sorted({one[ZONE] for one in said if ZONE in one} or {hosts.ZONE})
    if more:
        raise ConflictError(
            f"Host {host} cannot be in the availability zones {zone} and {more[0]}."
        )
    for server in tx.rows(select(SERVERS.c.id, SERVERS.c.hints).filter_by(host=host)):
        if server["hints"].get("zone", "") not in ("", zone):
            raise ConflictError(f"Instance {server['id']} on host {host} is pinned to its zone.")
    labels: dict[str, list[str]] = {}
    for key, value in (item for one in said for item in one.items() if item[0] != ZONE):
        labels.setdefault(key, []).extend(part.strip() for part in value.split(","))
    hosts.change(tx, host, zone=zone, labels=labels)
    tx.update(SERVERS, SERVERS.c.host == host, zone=zone)
