"""Host aggregates. Their metadata determines each host's availability zone and labels."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from sqlalchemy import select

from atoll.failures import ConflictError, InvalidError
from compute import model
from compute.errors import NotFoundError
from compute.model.rows import AggregateRow
from compute.service.hosts import hosts
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction

AGGREGATES = model.aggregates
ZONE = "availability_zone"


def list_aggregates(tx: Transaction) -> list[AggregateRow]:
    """Return all aggregates."""
    return tx.rows(select(AGGREGATES).order_by(AGGREGATES.c.number), AggregateRow)


def get(tx: Transaction, number: str) -> AggregateRow:
    """Return an aggregate by its number or UUID.

    Raises:
        NotFoundError: it does not exist.
    """
    for aggregate in list_aggregates(tx):
        if number in (str(aggregate["number"]), aggregate["id"]):
            return aggregate
    raise NotFoundError(f"Aggregate {number} could not be found.")


def create(tx: Transaction, name: str, zone: str | None) -> AggregateRow:
    """Create an empty aggregate."""
    _check_name(tx, name)
    row = {"name": name, "metadata": _merged({}, {ZONE: zone}), "created_ms": tx.now_ms}
    return get(tx, str(tx.insert(AGGREGATES, id=tx.new_id(), **row)))


def change(
    tx: Transaction, number: str, metadata: Mapping[str, str | None], name: str = ""
) -> AggregateRow:
    """Rename an aggregate and update its metadata. A value of None deletes the key."""
    aggregate = get(tx, number)
    if name not in ("", aggregate["name"]):
        _check_name(tx, name)
    merged = _merged(aggregate["metadata"], metadata)
    return _save(tx, aggregate, aggregate["hosts"], name=name or aggregate["name"], metadata=merged)


def remove(tx: Transaction, number: str) -> None:
    """Delete an aggregate that has no hosts."""
    aggregate = get(tx, number)
    if aggregate["hosts"]:
        raise InvalidError(
            f"Cannot remove aggregate {number}. Reason: Host aggregate is not empty."
        )
    tx.delete(AGGREGATES, AGGREGATES.c.number == aggregate["number"])


def add_host(tx: Transaction, number: str, host: str) -> AggregateRow:
    """Add a host to an aggregate."""
    aggregate = get(tx, number)
    if host in aggregate["hosts"]:
        raise ConflictError(f"Aggregate {number} already has host {host}.")
    return _save(tx, aggregate, [host], hosts=[*aggregate["hosts"], host])


def remove_host(tx: Transaction, number: str, host: str) -> AggregateRow:
    """Remove a host from an aggregate."""
    aggregate = get(tx, number)
    if host not in aggregate["hosts"]:
        raise NotFoundError(f"Cannot remove host {host} in aggregate {number}")
    return _save(tx, aggregate, [host], hosts=[one for one in aggregate["hosts"] if one != host])


def forget_host(tx: Transaction, host: str) -> None:
    """Remove a host from all aggregates and delete it. Its tombstones stay, in case it returns.

    Raises:
        ConflictError: servers still have allocations on the host.
    """
    if tx.row(select(model.allocations).filter_by(host=host)):
        raise ConflictError(
            "Unable to delete compute service that is hosting instances. Migrate or delete the "
            "instances first."
        )
    for aggregate in list_aggregates(tx):
        if host in aggregate["hosts"]:
            remove_host(tx, aggregate["id"], host)
    tx.delete(hosts.HOSTS, hosts.HOSTS.c.name == host)


def _check_name(tx: Transaction, name: str) -> None:
    if tx.row(select(AGGREGATES.c.id).filter_by(name=name)):
        raise ConflictError(f"Aggregate {name} already exists.")


def _merged(old: Mapping[str, str], new: Mapping[str, str | None]) -> dict[str, str]:
    merged = {key: value for key, value in {**old, **new}.items() if value is not None}
    if ZONE in merged and (not merged[ZONE] or ":" in merged[ZONE]):
        raise InvalidError("An availability zone's name must not be empty or contain a colon.")
    return merged


def _save(
    tx: Transaction, aggregate: AggregateRow, touched: Collection[str], **values: object
) -> AggregateRow:
    tx.update(AGGREGATES, AGGREGATES.c.id == aggregate["id"], updated_ms=tx.now_ms, **values)
    every = [(set(one["hosts"]), one["metadata"]) for one in list_aggregates(tx)]
    for host in touched:
        _label(tx, host, [metadata for members, metadata in every if host in members])
    return get(tx, aggregate["id"])


def _label(tx: Transaction, host: str, all_metadata: Collection[Mapping[str, str]]) -> None:
    """Derive a host's zone and labels from the metadata of its aggregates.

    Raises:
        ConflictError: the host would be in two zones, or a server would leave its requested zone.
    """
    zone, *more = sorted(
        {metadata[ZONE] for metadata in all_metadata if ZONE in metadata} or {hosts.ZONE}
    )
    if more:
        raise ConflictError(
            f"Host {host} cannot be in the availability zones {zone} and {more[0]}."
        )
    for server in tx.rows(select(SERVERS.c.id, SERVERS.c.hints).filter_by(host=host)):
        if server["hints"].get("zone", "") not in ("", zone):
            raise ConflictError(f"Instance {server['id']} on host {host} is pinned to its zone.")
    labels: dict[str, list[str]] = {}
    for key, value in (
        item for metadata in all_metadata for item in metadata.items() if item[0] != ZONE
    ):
        labels.setdefault(key, []).extend(part.strip() for part in value.split(","))
    hosts.change(tx, host, zone=zone, labels=labels)
    tx.update(SERVERS, SERVERS.c.host == host, zone=zone)
