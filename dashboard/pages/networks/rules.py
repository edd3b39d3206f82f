"""Access rules, which OpenStack calls security groups: what may connect to servers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import Deletion
from dashboard.formatting import called, names
from dashboard.page_context import PageContext, Thing, View, whole_number
from dashboard.pages.networks.networks import own
from dashboard.routing import page

SERVICES: Final = {
    22: "SSH",
    80: "HTTP",
    443: "HTTPS",
    3306: "MySQL",
    3389: "Remote Desktop",
    5432: "PostgreSQL",
}
"""Port of TCP → what people know."""
GROUPS: Final = ("network", "security-groups")
RULES: Final = ("network", "security-group-rules")
_DELETE: Final = Deletion(
    "group", GROUPS, "Its rules go with it. Servers that use it have to leave it first."
)


def told(rule: Mapping[str, Any]) -> str:
    """Return what a rule lets through: "SSH (port 22)", "TCP, ports 8000 to 8080"."""
    protocol, first = rule["protocol"], rule["port_range_min"]
    last = rule["port_range_max"]
    if not protocol:
        return "Everything"
    if protocol == "icmp" or first is None:
        return "Ping" if protocol == "icmp" else str(protocol).upper()
    if first == last:
        known = protocol == "tcp" and SERVICES.get(first)
        return f"{known} (port {first})" if known else f"{str(protocol).upper()}, port {first}"
    return f"{str(protocol).upper()}, ports {first} to {last}"


def lets_in(group: Thing) -> str:
    """Return what the rules of a group let in, and from whom if not from anybody."""
    found = set()
    for rule in group["security_group_rules"]:
        whom, other = rule["remote_ip_prefix"], rule["remote_group_id"]
        if other or rule.get("remote_address_group_id"):
            whom = "this group" if other == group["id"] else "another group"
        if rule["direction"] == "ingress":
            found.add(
                f"{told(rule)} from {whom}" if whom and not whom.endswith("/0") else told(rule)
            )
    return "; ".join(sorted(found)) or "Nothing"


async def list_groups(visit: PageContext) -> View:
    """Show the groups of access rules."""
    groups = sorted(await own(visit, "security-groups"), key=called)
    return View("networks/groups.html", groups=groups, lets_in=lets_in)


async def _create(visit: PageContext) -> Response:
    made = await visit.ask("POST", *GROUPS, body={"security_group": {"name": visit.text("name")}})
    return visit.go("networks", "rules", made["security_group"]["id"], done="Group created")


async def show_group(visit: PageContext) -> View:
    """Show the rules of a group."""
    group = await visit.one(*GROUPS, visit.path["group_id"])
    rules = group["security_group_rules"]
    return View(
        "networks/group.html",
        group=group,
        groups=names(await own(visit, "security-groups")),
        known=SERVICES,
        rules=sorted(
            rules, key=lambda one: (one["direction"] == "egress", told(one), one["ethertype"])
        ),
        told=told,
    )


async def _add(visit: PageContext) -> str:
    protocol, whom = visit.text("protocol"), visit.text("range").strip()
    rule: dict[str, object] = {
        "direction": visit.text("direction") or "ingress",
        "ethertype": "IPv6" if ":" in whom else "IPv4",
        "protocol": None if protocol == "any" else protocol,
        "remote_group_id": visit.text("other") or None,
        "remote_ip_prefix": whom or None,
        "security_group_id": visit.path["group_id"],
    }
    if protocol in ("tcp", "udp"):  # an empty field must not open all ports
        first, _, last = visit.text("ports").replace("-", ":").partition(":")
        rule["port_range_min"] = whole_number(first, 1, 65_535)
        rule["port_range_max"] = whole_number(last or first, 1, 65_535)
    elif visit.text("ports"):
        raise HttpError(400, "Only TCP and UDP have ports. Choose one of them, or enter no port.")
    await visit.ask("POST", *RULES, body={"security_group_rule": rule})
    return "Rule added"


async def _remove(visit: PageContext) -> str:
    await visit.each(visit.typed.getlist("rule"), lambda one: visit.ask("DELETE", *RULES, one))
    return "Deleted"


ROUTES = (
    *page("/networks/rules", list_groups, create=_create, delete=_DELETE),
    *page("/networks/rules/{group_id}", show_group, create=_add, delete=_remove),
)
