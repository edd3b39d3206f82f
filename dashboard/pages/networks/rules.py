"""The security group pages."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import Deletion
from dashboard.formatting import called, names
from dashboard.page_context import PageContext, Resource, View, whole_number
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
"""Well-known TCP ports and their service names."""
GROUPS: Final = ("network", "security-groups")
RULES: Final = ("network", "security-group-rules")
_DELETE: Final = Deletion(
    "group",
    GROUPS,
    "Its rules are deleted too. Remove it from all servers first.",
    noun="security group",
)


def describe_rule(rule: Mapping[str, Any]) -> str:
    """Describe a rule's protocol and ports: "SSH (port 22)", "TCP, ports 8000 to 8080"."""
    protocol, first = rule["protocol"], rule["port_range_min"]
    last = rule["port_range_max"]
    if not protocol:
        return "Any protocol"
    if protocol == "icmp" or first is None:
        return "ICMP" if protocol == "icmp" else str(protocol).upper()
    if first == last:
        known = protocol == "tcp" and SERVICES.get(first)
        return f"{known} (port {first})" if known else f"{str(protocol).upper()}, port {first}"
    return f"{str(protocol).upper()}, ports {first} to {last}"


def lets_in(group: Resource) -> str:
    """Summarize a security group's ingress rules, naming the source where it is restricted."""
    summaries = set()
    for rule in group["security_group_rules"]:
        remote, other = rule["remote_ip_prefix"], rule["remote_group_id"]
        if other or rule.get("remote_address_group_id"):
            remote = "this group" if other == group["id"] else "another group"
        if rule["direction"] == "ingress":
            summaries.add(
                f"{describe_rule(rule)} from {remote}"
                if remote and not remote.endswith("/0")
                else describe_rule(rule)
            )
    return "; ".join(sorted(summaries)) or "Nothing"


async def list_groups(context: PageContext) -> View:
    """Show the project's security groups."""
    groups = sorted(await own(context, "security-groups"), key=called)
    return View("networks/groups.html", groups=groups, lets_in=lets_in)


async def _create(context: PageContext) -> Response:
    created = await context.call(
        "POST", *GROUPS, body={"security_group": {"name": context.text("name")}}
    )
    return context.redirect(
        "networks", "rules", created["security_group"]["id"], done="Security group created"
    )


async def show_group(context: PageContext) -> View:
    """Show the rules of a security group."""
    group = await context.get_one(*GROUPS, context.path["group_id"])
    rules = group["security_group_rules"]
    return View(
        "networks/group.html",
        group=group,
        groups=names(await own(context, "security-groups")),
        known=SERVICES,
        rules=sorted(
            rules,
            key=lambda one: (one["direction"] == "egress", describe_rule(one), one["ethertype"]),
        ),
        describe_rule=describe_rule,
    )


async def _add(context: PageContext) -> str:
    protocol, cidr = context.text("protocol"), context.text("range").strip()
    rule: dict[str, object] = {
        "direction": context.text("direction") or "ingress",
        "ethertype": "IPv6" if ":" in cidr else "IPv4",
        "protocol": None if protocol == "any" else protocol,
        "remote_group_id": context.text("other") or None,
        "remote_ip_prefix": cidr or None,
        "security_group_id": context.path["group_id"],
    }
    if protocol in ("tcp", "udp"):  # an empty field must not open all ports
        first, _, last = context.text("ports").replace("-", ":").partition(":")
        rule["port_range_min"] = whole_number(first, 1, 65_535)
        rule["port_range_max"] = whole_number(last or first, 1, 65_535)
    elif context.text("ports"):
        raise HttpError(400, "Only TCP and UDP have ports. Choose one of them, or enter no port.")
    await context.call("POST", *RULES, body={"security_group_rule": rule})
    return "Rule added"


async def _remove(context: PageContext) -> str:
    await context.for_each(
        context.form.getlist("rule"), lambda one: context.call("DELETE", *RULES, one)
    )
    return "Deleted"


ROUTES = (
    *page("/networks/rules", list_groups, create=_create, delete=_DELETE),
    *page("/networks/rules/{group_id}", show_group, create=_add, delete=_remove),
)
