"""Atoll's API extension for drift between the database and the hosts, used by `atoll compute`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from atoll.web import Call, ResponseBody, caller_of
from compute.api.bodies import Body
from compute.api.calls import action, payload, route
from compute.facade import Compute
from compute.service.hosts import drift


class Mending(Body):
    """Whether to also destroy guests that belong to no server."""

    end_unknown: bool = False


def _show(entries: Iterable[drift.Drift]) -> ResponseBody:
    names = "kind", "host", "server_id", "detail"
    return {"drift": [{name: getattr(one, name) for name in names} for one in entries]}


async def list_drift(compute: Compute, call: Call[None]) -> ResponseBody:
    """List inconsistencies within the database, or between it and the hosts (Atoll extension)."""
    return await compute.read(caller_of(call), lambda tx: _show(drift.find(tx)))


async def mend_drift(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Repair drift, and list what was repaired (Atoll extension)."""
    return _show(
        await compute.write(caller_of(call), drift.repair, ends_unknown=payload(call).end_unknown)
    )


ROUTES = (
    route("GET", "os-drift", list_drift, "list_hypervisors"),
    action("mend", mend_drift, "mend_drift", Mending, 200, of="os-drift"),
)
