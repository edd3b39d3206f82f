"""Services and clusters. Each back end is a service; those with the same disks are a cluster."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Literal

from pydantic import Field
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.log import LEVELS, log_level
from atoll.times import format_time_ms
from atoll.web import Call, ResponseBody
from volume.api.bodies import Closed, Name, Open, OptionalText
from volume.api.calls import caller_of, operation, transaction
from volume.api.listing import is_detailed
from volume.errors import MissingError
from volume.facade import Volumes
from volume.protocol import address_of
from volume.service import backends
from volume.service.scheduler import Backend
from volume.service.transaction import Transaction

BINARY, API = "cinder-volume", "cinder-api"
ASK_DEADLINE_S = 20.0


class Target(Open):
    """A service, or a cluster."""

    host: OptionalText = None
    cluster: OptionalText = Field(default=None, alias="name")
    binary: OptionalText = None
    disabled_reason: OptionalText = None


class Reasoned(Target):
    """What is disabled, and why."""

    disabled_reason: Name


class Logs(Closed):
    """Whose level is asked for or set. A process has one level, for every `prefix`."""

    binary: (
        Literal["", "*", "cinder-api", "cinder-volume", "cinder-scheduler", "cinder-backup"] | None
    ) = None
    server: OptionalText = None
    prefix: OptionalText = None
    level: OptionalText = None


def _state(members: Sequence[Backend]) -> Json:
    return {
        "binary": BINARY,
        "status": "enabled" if any(one.is_enabled for one in members) else "disabled",
        "state": "up" if any(one.is_up for one in members) else "down",
        "updated_at": format_time_ms(max(one.heard_ms for one in members), Transaction.TIME_FORMAT),
        "disabled_reason": members[0].disabled_reason or None,
        "frozen": all(one.is_frozen for one in members),
        "replication_status": "disabled",
        "active_backend_id": None,
    }


def _members(tx: Transaction, target: Target) -> list[Backend]:
    """Return the back ends of a name, a machine or a cluster."""
    return [
        one
        for one in backends.known(tx).values()
        if target.host in (one.name, one.host) or (one.cluster and target.cluster == one.cluster)
        if target.binary in (None, BINARY)
    ]


def _switch(tx: Transaction, call: Call[Target]) -> Json:
    """Enable or disable as the path says; return the new state."""
    is_enabled, target = call.request.scope["path"].rstrip("/").endswith("/enable"), call.body
    if not (members := _members(tx, target)):
        raise MissingError(
            f"Service {target.binary or BINARY} on", str(target.host or target.cluster)
        )
    reason = "" if is_enabled else target.disabled_reason or ""
    for one in members:
        backends.change(tx, one.name, is_enabled=is_enabled, disabled_reason=reason)
    return _state(_members(tx, target))


@transaction
def list_services(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the back ends."""
    asked = call.query
    shown = [
        {
            **_state([one]),
            "host": one.name,
            "zone": one.zone,
            **call.since(7, cluster=one.cluster or None),
            **call.since(49, backend_state=one.capabilities["backend_state"]),
        }
        for one in backends.known(tx).values()
        if asked.get("host", one.name) in (one.name, one.host)
    ]
    return {"services": shown if asked.get("binary", BINARY) == BINARY else []}


@transaction
def switch_service(tx: Transaction, call: Call[Target]) -> ResponseBody:
    """Say whether a back end gets new volumes."""
    state = _switch(tx, call)
    is_disabled = state["status"] == "disabled"
    shown = {"host": call.body.host, "service": BINARY, "binary": BINARY, "disabled": is_disabled}
    if state["disabled_reason"] or not is_disabled:
        shown["disabled_reason"] = state["disabled_reason"]
    return shown | {"status": state["status"]}


@transaction
def freeze(tx: Transaction, call: Call[Target]) -> Response:
    """Say whether volumes and snapshots may be created and deleted on a back end."""
    is_frozen = call.request.scope["path"].rstrip("/").endswith("/freeze")
    if not (members := [one for one in _members(tx, call.body) if one.is_frozen != is_frozen]):
        raise InvalidError(
            f"There is no such service that is {'thawed' if is_frozen else 'frozen'}."
        )
    for one in members:
        backends.change(tx, one.name, is_frozen=is_frozen)
    return Response()


@transaction
def fail_over(_work: Transaction, _call: Call[Target]) -> None:
    """Refuse, as any back end without replication does."""
    raise InvalidError(
        "Invalid input received: Host replication_status must be enabled to failover."
    )


async def _levels(state: Volumes, call: Call[Logs], level: str) -> list[Json]:
    """Return the levels of the processes that a request names, after setting them."""
    binary, server = (call.body.binary or "").strip("*"), call.body.server
    known, found = await state.read(caller_of(call), backends.known), []
    if binary in ("", API, "cinder-scheduler") and not server:
        found.append((API, "control", log_level(level)))
    for one in known.values():
        is_named = not server or server in (one.name, one.host)
        if binary in ("", BINARY, "cinder-backup") and is_named and one.is_up:
            question = {"ask": "log", "level": level}
            answer = await state.bus.call(address_of(one.name), question, deadline_s=ASK_DEADLINE_S)
            found.append((BINARY, one.name, answer["level"]))
    return [
        {"binary": name, "host": host, "levels": {"atoll": now.upper()}}
        for name, host, now in found
    ]


async def get_log(state: Volumes, call: Call[Logs]) -> ResponseBody:
    """Show log levels."""
    return {"log_levels": await _levels(state, call, "")}


async def set_log(state: Volumes, call: Call[Logs]) -> None:
    """Set log levels, until the processes restart."""
    if (level := (call.body.level or "").lower()) not in LEVELS:
        raise InvalidError(f"The log level must be one of {', '.join(LEVELS)}.")
    await _levels(state, call, level)


def _clusters(tx: Transaction) -> Iterator[Json]:
    known = backends.known(tx).values()
    for name in sorted({one.cluster for one in known} - {""}):
        members = [one for one in known if one.cluster == name]
        state = _state(members)
        yield state | {
            "name": name,
            "num_hosts": len(members),
            "num_down_hosts": sum(not one.is_up for one in members),
            "last_heartbeat": state["updated_at"],
            "created_at": None,
        }


@transaction
def list_clusters(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the clusters of back ends that have the same disks."""
    asked, shown = call.query, []
    for one in _clusters(tx):
        has = one | {"is_up": one["state"] == "up", "disabled": one["status"] == "disabled"}
        if unknown := asked.keys() - has.keys():
            raise InvalidError(f"Invalid filter keys: {', '.join(sorted(unknown))[:200]}")
        if all(str(has[key]).lower() == value.lower() for key, value in asked.items()):
            brief = {name: one[name] for name in ("name", "binary", "state", "status")}
            shown.append(one if is_detailed(call) else brief)
    return {"clusters": shown}


@transaction
def get_cluster(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a cluster."""
    for one in _clusters(tx):
        if one["name"] == call.path["name"]:
            return {"cluster": one}
    raise MissingError("Cluster", call.path["name"])


@transaction
def switch_cluster(tx: Transaction, call: Call[Target]) -> ResponseBody:
    """Say whether the back ends of a cluster get new volumes."""
    return {"cluster": _switch(tx, call) | {"name": call.body.cluster}}


async def clean_up(state: Volumes, call: Call[None]) -> ResponseBody:
    """End now what all dead back ends left; that also happens by itself."""
    known = (await state.read(caller_of(call), backends.known)).values()
    await state.end_states()
    living = {one.pool for one in known if one.is_up}
    answer: Json = {"cleaning": [], "unavailable": []}
    for one in known:
        if not one.is_up:
            shown = {
                "id": one.name,
                "host": one.name,
                "binary": BINARY,
                "cluster_name": one.cluster,
            }
            answer["cleaning" if one.pool in living else "unavailable"].append(shown)
    return answer


_MAY = "update_service"
ROUTES = (
    operation("GET os-services", list_services, "list_services"),
    operation("PUT os-services/enable", switch_service, _MAY, Target),
    operation("PUT os-services/disable", switch_service, _MAY, Target),
    operation("PUT os-services/disable-log-reason", switch_service, _MAY, Reasoned),
    operation("PUT os-services/freeze", freeze, _MAY, Target),
    operation("PUT os-services/thaw", freeze, _MAY, Target),
    operation("PUT os-services/failover_host", fail_over, _MAY, Target, 202),
    operation("PUT os-services/failover", fail_over, _MAY, Target, 202, since=26),
    replace(operation("PUT os-services/get-log", get_log, _MAY, Logs, since=32), is_change=False),
    operation("PUT os-services/set-log", set_log, _MAY, Logs, 202, since=32),
    operation("GET clusters", list_clusters, "list_services", since=7),
    operation("GET clusters/detail", list_clusters, "list_services", since=7),
    operation("GET clusters/{name}", get_cluster, "list_services", since=7),
    operation("PUT clusters/enable", switch_cluster, _MAY, Target, since=7),
    operation("PUT clusters/disable", switch_cluster, _MAY, Target, since=7),
    operation("POST workers/cleanup", clean_up, _MAY, status=202, since=24),
)
