"""Aggregates: sets of hosts, whose metadata gives them their zone and their labels."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from sqlalchemy import select

from atoll.failures import ConflictError, InvalidError
from compute import model
from compute.errors import MissingError
from compute.service.fleet import hosts
from compute.service.servers import SERVERS
from compute.service.work import Ref, Work

AGGREGATES = model.aggregates
ZONE = "availability_zone"


def list_aggregates(work: Work) -> list[Ref]:
    """Return all aggregates."""
    return work.rows(select(AGGREGATES).order_by(AGGREGATES.c.number))


def get(work: Work, number: str) -> Ref:
    """Return an aggregate.

    Raises:
        MissingError: there is none.
    """
    for found in list_aggregates(work):
        if number in (str(found["number"]), found["id"]):
            return found
    raise MissingError(f"Aggregate {number} could not be found.")


def create(work: Work, name: str, zone: str | None) -> Ref:
    """Make an aggregate without hosts."""
    _check_name(work, name)
    row = {"name": name, "metadata": _merged({}, {ZONE: zone}), "created_ms": work.now_ms}
    return get(work, str(work.insert(AGGREGATES, id=work.new_id(), **row)))


def change(work: Work, number: str, metadata: Mapping[str, str | None], name: str = "") -> Ref:
    """Rename an aggregate, and set keys of its metadata; None removes one."""
    found = get(work, number)
    if name not in ("", found["name"]):
        _check_name(work, name)
    merged = _merged(found["metadata"], metadata)
    return _save(work, found, found["hosts"], name=name or found["name"], metadata=merged)


def remove(work: Work, number: str) -> None:
    """Delete an aggregate that has no hosts."""
    found = get(work, number)
    if found["hosts"]:
        raise InvalidError(
            f"Cannot remove aggregate {number}. Reason: Host aggregate is not empty."
        )
    work.delete(AGGREGATES, AGGREGATES.c.number == found["number"])


def add_host(work: Work, number: str, host: str) -> Ref:
    """Put a host into an aggregate."""
    found = get(work, number)
    if host in found["hosts"]:
        raise ConflictError(f"Aggregate {number} already has host {host}.")
    return _save(work, found, [host], hosts=[*found["hosts"], host])


def remove_host(work: Work, number: str, host: str) -> Ref:
    """Take a host out of an aggregate."""
    found = get(work, number)
    if host not in found["hosts"]:
        raise MissingError(f"Cannot remove host {host} in aggregate {number}")
    return _save(work, found, [host], hosts=[one for one in found["hosts"] if one != host])


def forget_host(work: Work, host: str) -> None:
    """Take a host out of all aggregates, and out of the cloud. Its tombstones wait for it.

    Raises:
        ConflictError: servers hold room there.
    """
    if work.row(select(model.allocations).filter_by(host=host)):
        raise ConflictError(
            "Unable to delete compute service that is hosting instances. Migrate or delete the "
            "instances first."
        )
    for found in list_aggregates(work):
        if host in found["hosts"]:
            remove_host(work, found["id"], host)
    work.delete(hosts.HOSTS, hosts.HOSTS.c.name == host)


def _check_name(work: Work, name: str) -> None:
    if work.row(select(AGGREGATES.c.id).filter_by(name=name)):
        raise ConflictError(f"Aggregate {name} already exists.")


def _merged(old: Ref, new: Mapping[str, str | None]) -> Ref:
    merged = {key: value for key, value in {**old, **new}.items() if value is not None}
    if ZONE in merged and (not merged[ZONE] or ":" in merged[ZONE]):
        raise InvalidError("The name of an availability zone is not empty, and has no colon.")
    return merged


def _save(work: Work, found: Ref, touched: Collection[str], **values: object) -> Ref:
    work.update(AGGREGATES, AGGREGATES.c.id == found["id"], updated_ms=work.now_ms, **values)
    every = [(set(one["hosts"]), one["metadata"]) for one in list_aggregates(work)]
    for host in touched:
        _label(work, host, [metadata for members, metadata in every if host in members])
    return get(work, found["id"])


def _label(work: Work, host: str, said: Collection[Ref]) -> None:
    """Sum up what its aggregates say of a host.

    Raises:
        ConflictError: it would be in two zones, or take a server out of the zone that it asked for.
    """
    zone, *more = sorted({one[ZONE] for one in said if ZONE in one} or {hosts.ZONE})
    if more:
        raise ConflictError(
            f"Host {host} cannot be in the availability zones {zone} and {more[0]}."
        )
    for server in work.rows(select(SERVERS.c.id, SERVERS.c.hints).filter_by(host=host)):
        if server["hints"].get("zone", "") not in ("", zone):
            raise ConflictError(f"Instance {server['id']} on host {host} is pinned to its zone.")
    labels: dict[str, list[str]] = {}
    for key, value in (item for one in said for item in one.items() if item[0] != ZONE):
        labels.setdefault(key, []).extend(part.strip() for part in value.split(","))
    hosts.change(work, host, zone=zone, labels=labels)
    work.update(SERVERS, SERVERS.c.host == host, zone=zone)
