"""The banner that shows operators failed devices and hosts that are down."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from dashboard.page_context import PageContext, Resource, optional

NAMED_MAX: Final = 5


class Alert(NamedTuple):
    """A line of the banner.

    Attributes:
        kind: "bad", or "warn" if the state is not known.
        to: the page with the details.
    """

    kind: str
    text: str
    to: str


async def find_agents(context: PageContext) -> list[Resource]:
    """Return the compute, volume and network agents, with `service`, `is_up` and `is_on`."""
    agents: list[Resource] = [
        {
            **one,
            "service": service,
            "is_up": one["state"] == "up",
            "is_on": one["status"] == "enabled",
        }
        for service in ("compute", "volume")
        for one in await context.all(service, "os-services")
    ]
    return agents + [
        {**one, "service": "network", "is_up": one["alive"], "is_on": one["admin_state_up"]}
        for one in await context.all("network", "agents")
    ]


async def find_alerts(context: PageContext) -> list[Alert]:
    """Return the lines of the banner. None of the requests waits for a host that is down."""
    agents = await optional(find_agents(context)) or ()
    return alerts_of(await optional(context.get_one("admin", "faults")), agents)


def alerts_of(faults: Resource | None, agents: Iterable[Resource]) -> list[Alert]:
    """Return the lines of the banner, given the admin API's faults and the hosts' agents."""
    located = [(one["host"].partition("@")[0], one) for one in agents]
    alive = {host for host, one in located if one["is_up"]}
    hosts = sorted({host for host, _ in located} - alive)
    stopped = [
        f"{one['binary']} on {at}" for at, one in located if at in alive and not one["is_up"]
    ]
    nodes, devices = (faults["nodes"], faults["devices"]) if faults else ((), ())
    lines = (
        (_sentence("Device", devices, "has failed", "have failed"), "operator/nodes"),
        (_sentence("Storage node", nodes, "does not respond", "do not respond"), "operator/nodes"),
        (_sentence("Host", hosts, "is down", "are down"), "operator/hosts"),
        (_sentence("Agent", stopped, "is down", "are down"), "operator/hosts"),
    )
    alerts = [Alert("bad", text, to) for text, to in lines if text]
    if faults and not faults["is_current"]:
        alerts.append(Alert("warn", "The storage nodes have not reported yet.", "operator/nodes"))
    return alerts


def _sentence(noun: str, subjects: Iterable[object], singular: str, plural: str) -> str:
    names = [str(one) for one in subjects]
    if len(names) <= 1:
        return f"{noun} {names[0]} {singular}." if names else ""
    if len(names) > NAMED_MAX:
        names[NAMED_MAX - 1 :] = [f"{len(names) - NAMED_MAX + 1:,} more"]
    return f"{noun}s {', '.join(names[:-1])} and {names[-1]} {plural}."
