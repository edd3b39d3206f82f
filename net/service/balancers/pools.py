"""Load balancer pools, their members, and their health monitors."""

from __future__ import annotations

from collections.abc import Sequence

from atoll.json_types import Json
from net import model
from net.errors import BalancerConflict, BalancerInvalid, BalancerUnsupported
from net.model.balancer_rows import ListenerRow, MemberRow, MonitorRow, PoolRow
from net.protocol.values import Address
from net.service.balancers import tls
from net.service.balancers.parts import BALANCERS, LISTENERS, MEMBERS, MONITORS, POOLS
from net.service.ip import parse_address
from net.service.resource import drop_parts
from net.service.subnets import SUBNETS
from net.service.transaction import Transaction

READS_HTTP = ("HTTP", "TERMINATED_HTTPS")
"""The listener protocols for which HAProxy parses HTTP."""

_PROXY = ("PROXY", "PROXYV2")
_POOL_PROTOCOLS = {
    "HTTP": ("HTTP", *_PROXY),
    "TERMINATED_HTTPS": ("HTTP", *_PROXY),
    "HTTPS": ("HTTPS", "TCP", *_PROXY),
    "TCP": ("HTTP", "HTTPS", "TCP", *_PROXY),
    "UDP": ("UDP",),
}
_RESET_BY_BATCH = dict.fromkeys(
    ("weight", "backup", "admin_state_up", "monitor_address", "monitor_port")
)
"""The attributes that a batch update resets if a member omits them."""
_HTTP_CHECK = {
    "http_method": "GET",
    "url_path": "/",
    "expected_codes": "200",
    "http_version": None,
    "domain_name": None,
}


def create(tx: Transaction, body: Json) -> PoolRow:
    """Create a pool. With `listener_id`, it becomes that listener's default pool."""
    if not body.get("protocol") or not body.get("lb_algorithm"):
        raise BalancerInvalid("a pool needs protocol and lb_algorithm")
    if not body.get("listener_id") and not body.get("loadbalancer_id"):
        raise BalancerInvalid("Must provide at least one of: loadbalancer_id, listener_id")
    listener, balancer_id = None, body.get("loadbalancer_id") or ""
    if body.get("listener_id"):
        listener = LISTENERS.get_owned(tx, body["listener_id"])
        balancer_id = balancer_id or listener["loadbalancer_id"]
    balancer = BALANCERS.get_owned(tx, balancer_id)
    id_ = POOLS.new_id(tx, balancer["project_id"])
    row = _checked(POOLS.add(tx, balancer, tls.checked(tx, {**body, "id": id_})))
    if listener:
        if listener["default_pool_id"]:
            raise BalancerConflict(f"Listener {listener['id']} already has a default pool")
        check_compatible(tx, listener, row["id"])
        LISTENERS.change(tx, listener, {"default_pool_id": row["id"]})
    for member in body.get("members") or ():
        create_member(tx, {**member, "pool_id": row["id"]})
    if body.get("healthmonitor"):
        create_monitor(tx, {**body["healthmonitor"], "pool_id": row["id"]})
    return row


def embedded(tx: Transaction, balancer_id: str, body: Json) -> str:
    """Create a pool that is nested in another request, or find it by name; return its id."""
    if body.keys() == {"name"}:
        for row in tx.where(model.pools, loadbalancer_id=balancer_id, name=body["name"] or ""):
            return str(row["id"])
    return str(create(tx, {**body, "loadbalancer_id": balancer_id})["id"])


def change(tx: Transaction, row: PoolRow, changes: Json) -> PoolRow:
    """Update a pool."""
    return _checked(POOLS.change(tx, row, tls.checked(tx, row | changes)))


def remove(tx: Transaction, row: PoolRow) -> None:
    """Delete a pool with its members and monitor, unless an L7 policy redirects to it."""
    for policy in tx.where(model.l7policies, redirect_pool_id=row["id"]):
        raise BalancerConflict(f"Pool {row['id']} is in use by L7 policy {policy['id']}")
    tx.revise(model.listeners, model.listeners.c.default_pool_id == row["id"], default_pool_id=None)
    for table in (model.members, model.monitors):
        drop_parts(tx, table, pool_id=row["id"])
    POOLS.remove(tx, row)


def check_compatible(tx: Transaction, listener: ListenerRow | Json, pool_id: str) -> None:
    """Check that a pool is in a listener's load balancer and has a compatible protocol."""
    pool = POOLS.get_visible(tx, pool_id)
    if pool["loadbalancer_id"] != listener["loadbalancer_id"]:
        raise BalancerInvalid(f"pool {pool_id} belongs to another load balancer")
    if pool["protocol"] not in _POOL_PROTOCOLS[listener["protocol"]]:
        raise BalancerInvalid(
            f"The pool protocol '{pool['protocol']}' is invalid while the listener protocol is "
            f"'{listener['protocol']}'"
        )


def create_member(tx: Transaction, body: Json) -> MemberRow:
    """Add a member to a pool."""
    pool, body = POOLS.get_owned(tx, body["pool_id"]), _checked_member(body)
    if body.get("subnet_id"):
        SUBNETS.get_visible(tx, body["subnet_id"])
    address, port = body["address"], body["protocol_port"]
    if pool["protocol"] == "UDP":
        version = parse_address(BALANCERS.get(tx, pool["loadbalancer_id"])["vip_address"]).version
        if parse_address(address).version != version:
            raise BalancerUnsupported(
                f"UDP members of another IP version than the VIP's, {version}"
            )
    # Only IPv6 addresses have several spellings.
    alike = model.members.c.address.contains(":") | (model.members.c.address == address)
    others = tx.where(model.members, alike, pool_id=pool["id"], protocol_port=port)
    if _endpoint(body) in map(_endpoint, others):
        raise BalancerConflict(f"Duplicate member with address {address} and protocol_port {port}")
    return MEMBERS.add(tx, pool, body)


def change_member(tx: Transaction, row: MemberRow, changes: Json) -> MemberRow:
    """Update a pool member."""
    return MEMBERS.change(tx, row, _checked_member(changes))


def set_members(tx: Transaction, pool_id: str, bodies: Sequence[Json], *, only_adds: bool) -> None:
    """Replace the members of a pool; one with the same address and port keeps its id."""
    POOLS.get_owned(tx, pool_id)
    old = {_endpoint(member): member for member in tx.where(model.members, pool_id=pool_id)}
    new = {_endpoint(member): member for member in map(_checked_member, bodies)}
    if len(new) < len(bodies):
        raise BalancerConflict("Duplicate members in the request")
    for key in () if only_adds else old.keys() - new.keys():
        MEMBERS.remove(tx, old[key])
    for key, body in new.items():
        if key in old:
            MEMBERS.change(
                tx, old[key], {**_RESET_BY_BATCH, **body, "project_id": old[key]["project_id"]}
            )
        else:
            create_member(tx, {**body, "pool_id": pool_id})


def create_monitor(tx: Transaction, body: Json) -> MonitorRow:
    """Create a health monitor for a pool."""
    if not body.get("pool_id"):
        raise BalancerInvalid("a health monitor needs a pool_id")
    pool = POOLS.get_owned(tx, body["pool_id"])
    if tx.count(model.monitors, pool_id=pool["id"]):
        raise BalancerConflict("This pool already has a health monitor")
    if body["type"] == "UDP-CONNECT" and pool["protocol"] != "UDP":
        raise BalancerInvalid("a health monitor of type UDP-CONNECT requires a UDP pool")
    return MONITORS.add(tx, pool, _checked_monitor(body))


def change_monitor(tx: Transaction, row: MonitorRow, changes: Json) -> MonitorRow:
    """Update a health monitor."""
    return MONITORS.change(tx, row, _checked_monitor(row | changes))


def _checked(pool: PoolRow) -> PoolRow:
    if str(pool["lb_algorithm"]) == "SOURCE_IP_PORT":
        raise BalancerUnsupported("SOURCE_IP_PORT")
    kind, cookie = (pool["session_persistence"].get(name) for name in ("type", "cookie_name"))
    if (kind == "APP_COOKIE") != bool(cookie):
        raise BalancerInvalid("cookie_name is required for APP_COOKIE, and only allowed there")
    if kind in ("APP_COOKIE", "HTTP_COOKIE") and pool["protocol"] in ("TCP", "UDP", "HTTPS"):
        raise BalancerInvalid(f"a {pool['protocol']} pool does not support cookie persistence")
    if pool["protocol"] == "UDP" and pool["tls_enabled"]:
        raise BalancerUnsupported("TLS in a UDP pool")
    return pool


def _endpoint(member: MemberRow | Json) -> tuple[Address, int]:
    """Return what identifies a member in its pool; an IPv6 address is stored as it was spelled."""
    return parse_address(member["address"]), member["protocol_port"]


def _checked_member(member: Json) -> Json:
    """Reject a member whose addresses are invalid, or reach the load balancer or metadata."""
    texts = (member.get(name) for name in ("address", "monitor_address"))
    for address in (parse_address(text) for text in texts if text is not None):
        is_local = address.is_loopback or address.is_link_local or address.is_unspecified
        if (
            is_local
            or address.is_multicast
            or address.is_reserved
            or getattr(address, "ipv4_mapped", None)
        ):
            raise BalancerInvalid(f"{address} is not a valid address for a member")
    return member


def _checked_monitor(monitor: Json) -> Json:
    """Validate a health monitor's HTTP options, and fill in their defaults."""
    if monitor["type"] not in ("HTTP", "HTTPS"):
        for name in filter(monitor.get, _HTTP_CHECK):
            raise BalancerInvalid(
                f"{name} is not valid for health monitors of type {monitor['type']}"
            )
        return monitor
    if monitor.get("domain_name") and monitor.get("http_version") != "1.1":
        raise BalancerInvalid("domain_name needs http_version 1.1")
    return monitor | {name: monitor.get(name) or default for name, default in _HTTP_CHECK.items()}
