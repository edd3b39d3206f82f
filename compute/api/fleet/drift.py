"""Drift between the tables and the hosts; `atoll compute` asks here."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from atoll.web import Call, ResponseBody, caller_of
from compute.api.bodies import Body
from compute.api.calls import action, asked, route
from compute.facade import Compute
from compute.service.hosts import drift


class Mending(Body):
    """Whether guests that no server stands for are ended."""

    end_unknown: bool = False


def _show(found: Iterable[drift.Drift]) -> ResponseBody:
    names = "kind", "host", "server_id", "detail"
    return {"drift": [{name: getattr(one, name) for name in names} for one in found]}


async def list_drift(compute: Compute, call: Call[None]) -> ResponseBody:
    """List where the tables disagree with each other or with the hosts (Atoll's own)."""
    return await compute.read(caller_of(call), lambda tx: _show(drift.find(tx)))


async def mend_drift(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Mend drift, and list what was mended (Atoll's own)."""
    return _show(
        await compute.write(caller_of(call), drift.repair, ends_unknown=asked(call).end_unknown)
    )


ROUTES = (
    route("GET", "os-drift", list_drift, "list_hypervisors"),
    action("mend", mend_drift, "mend_drift", Mending, 200, of="os-drift"),
)
