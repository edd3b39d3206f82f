"""Services and clusters. Each back end is a service; back ends that share disks form a cluster."""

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
from volume.errors import NotFoundError
from volume.facade import Volumes
from volume.protocol import address_of
from volume.service import backends
from volume.service.scheduler import Backend
from volume.service.transaction import Transaction

BINARY, API = "cinder-volume", "cinder-api"
AGENT_DEADLINE_S = 20.0


class Target(Open):
    """A request body that selects a volume service or a cluster."""

    host: OptionalText = None
    cluster: OptionalText = Field(default=None, alias="name")
    binary: OptionalText = None
    disabled_reason: OptionalText = None


class DisabledTarget(Target):
    """A service or cluster to disable, with the reason."""

    disabled_reason: Name


class Logs(Closed):
    """Selects the processes whose log level is read or set. Every `prefix` has the same level."""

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
    """Return the back ends that a target selects by their name, host or cluster."""
    return [
        one
        for one in backends.by_name(tx).values()
        if target.host in (one.name, one.host) or (one.cluster and target.cluster == one.cluster)
        if target.binary in (None, BINARY)
    ]


def _switch(tx: Transaction, call: Call[Target]) -> Json:
    """Enable or disable the target, depending on the path; return its new state."""
    is_enabled, target = call.request.scope["path"].rstrip("/").endswith("/enable"), call.body
    if not (members := _members(tx, target)):
        raise NotFoundError(
            f"Service {target.binary or BINARY} on", str(target.host or target.cluster)
        )
    reason = "" if is_enabled else target.disabled_reason or ""
    for backend in members:
        backends.change(tx, backend.name, is_enabled=is_enabled, disabled_reason=reason)
    return _state(_members(tx, target))


@transaction
def list_services(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the back ends."""
    params = call.query
    view = [
        {
            **_state([one]),
            "host": one.name,
            "zone": one.zone,
            **call.since(7, cluster=one.cluster or None),
            **call.since(49, backend_state=one.capabilities["backend_state"]),
        }
        for one in backends.by_name(tx).values()
        if params.get("host", one.name) in (one.name, one.host)
    ]
    return {"services": view if params.get("binary", BINARY) == BINARY else []}


@transaction
def switch_service(tx: Transaction, call: Call[Target]) -> ResponseBody:
    """Enable or disable a back end for new volumes."""
    state = _switch(tx, call)
    is_disabled = state["status"] == "disabled"
    view = {"host": call.body.host, "service": BINARY, "binary": BINARY, "disabled": is_disabled}
    if state["disabled_reason"] or not is_disabled:
        view["disabled_reason"] = state["disabled_reason"]
    return view | {"status": state["status"]}


@transaction
def freeze(tx: Transaction, call: Call[Target]) -> Response:
    """Freeze or thaw a back end. A frozen one creates and deletes no volumes or snapshots."""
    is_frozen = call.request.scope["path"].rstrip("/").endswith("/freeze")
    members = [backend for backend in _members(tx, call.body) if backend.is_frozen != is_frozen]
    if not members:
        raise InvalidError(
            f"There is no such service that is {'thawed' if is_frozen else 'frozen'}."
        )
    for backend in members:
        backends.change(tx, backend.name, is_frozen=is_frozen)
    return Response()


@transaction
def fail_over(_tx: Transaction, _call: Call[Target]) -> None:
    """Reject a failover, because no back end has replication."""
    raise InvalidError(
        "Invalid input received: Host replication_status must be enabled to failover."
    )


async def _levels(state: Volumes, call: Call[Logs], level: str) -> list[Json]:
    """Return the log levels of the selected processes, after setting them if `level` is given."""
    binary, server = (call.body.binary or "").strip("*"), call.body.server
    known, levels = await state.read(caller_of(call), backends.by_name), []
    if binary in ("", API, "cinder-scheduler") and not server:
        levels.append((API, "control", log_level(level)))
    for backend in known.values():
        is_named = not server or server in (backend.name, backend.host)
        if binary in ("", BINARY, "cinder-backup") and is_named and backend.is_up:
            request = {"ask": "log", "level": level}
            answer = await state.bus.call(
                address_of(backend.name), request, deadline_s=AGENT_DEADLINE_S
            )
            levels.append((BINARY, backend.name, answer["level"]))
    return [
        {"binary": name, "host": host, "levels": {"atoll": now.upper()}}
        for name, host, now in levels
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
    known = backends.by_name(tx).values()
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
    """List the clusters of back ends."""
    params, view = call.query, []
    for cluster in _clusters(tx):
        fields = cluster | {
            "is_up": cluster["state"] == "up",
            "disabled": cluster["status"] == "disabled",
        }
        if unknown := params.keys() - fields.keys():
            raise InvalidError(f"Invalid filter keys: {', '.join(sorted(unknown))[:200]}")
        if all(str(fields[key]).lower() == value.lower() for key, value in params.items()):
            brief = {name: cluster[name] for name in ("name", "binary", "state", "status")}
            view.append(cluster if is_detailed(call) else brief)
    return {"clusters": view}


@transaction
def get_cluster(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a cluster."""
    for cluster in _clusters(tx):
        if cluster["name"] == call.path["name"]:
            return {"cluster": cluster}
    raise NotFoundError("Cluster", call.path["name"])


@transaction
def switch_cluster(tx: Transaction, call: Call[Target]) -> ResponseBody:
    """Enable or disable a cluster's back ends for new volumes."""
    return {"cluster": _switch(tx, call) | {"name": call.body.cluster}}


async def clean_up(state: Volumes, call: Call[None]) -> ResponseBody:
    """Reassign or fail the tasks of dead back ends now; this also happens periodically."""
    known = (await state.read(caller_of(call), backends.by_name)).values()
    await state.end_states()
    live_pools = {backend.pool for backend in known if backend.is_up}
    answer: Json = {"cleaning": [], "unavailable": []}
    for backend in known:
        if not backend.is_up:
            view = {
                "id": backend.name,
                "host": backend.name,
                "binary": BINARY,
                "cluster_name": backend.cluster,
            }
            answer["cleaning" if backend.pool in live_pools else "unavailable"].append(view)
    return answer


_PERMISSION = "update_service"
ROUTES = (
    operation("GET os-services", list_services, "list_services"),
    operation("PUT os-services/enable", switch_service, _PERMISSION, Target),
    operation("PUT os-services/disable", switch_service, _PERMISSION, Target),
    operation("PUT os-services/disable-log-reason", switch_service, _PERMISSION, DisabledTarget),
    operation("PUT os-services/freeze", freeze, _PERMISSION, Target),
    operation("PUT os-services/thaw", freeze, _PERMISSION, Target),
    operation("PUT os-services/failover_host", fail_over, _PERMISSION, Target, 202),
    operation("PUT os-services/failover", fail_over, _PERMISSION, Target, 202, since=26),
    replace(
        operation("PUT os-services/get-log", get_log, _PERMISSION, Logs, since=32), is_change=False
    ),
    operation("PUT os-services/set-log", set_log, _PERMISSION, Logs, 202, since=32),
    operation("GET clusters", list_clusters, "list_services", since=7),
    operation("GET clusters/detail", list_clusters, "list_services", since=7),
    operation("GET clusters/{name}", get_cluster, "list_services", since=7),
    operation("PUT clusters/enable", switch_cluster, _PERMISSION, Target, since=7),
    operation("PUT clusters/disable", switch_cluster, _PERMISSION, Target, since=7),
    operation("POST workers/cleanup", clean_up, _PERMISSION, status=202, since=24),
)
