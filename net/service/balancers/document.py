"""A load balancer as its host is told of it, without the parts that are switched off."""

from __future__ import annotations

from ipaddress import ip_address, ip_network

from net import model
from net.balancing import Balancer, Condition, Listener, Member, Monitor, Policy, Pool
from net.service.balancers.certificates import unseal
from net.service.work import Ref, Work


def balancer_of(work: Work, row: Ref) -> Balancer:
    """Return what should be of a load balancer."""
    address = ip_address(row["vip_address"])
    if not row["admin_state_up"]:
        return Balancer(id=row["id"], address=address)
    listeners = work.where(model.listeners, loadbalancer_id=row["id"], admin_state_up=True)
    pools = work.where(model.pools, loadbalancer_id=row["id"])
    return Balancer(
        id=row["id"],
        address=address,
        listeners=tuple(_listener(work, one) for one in listeners),
        pools=tuple(_pool(work, one) for one in pools),
    )


def _listener(work: Work, row: Ref) -> Listener:
    policies = work.where(model.l7policies, listener_id=row["id"], admin_state_up=True)
    return Listener(
        id=row["id"],
        protocol=row["protocol"],
        port=row["protocol_port"],
        pool=row["default_pool_id"],
        policies=tuple(
            _policy(work, one) for one in sorted(policies, key=lambda one: one["position"])
        ),
        certificates=tuple(unseal(work, row).values()),
        allowed=tuple(map(ip_network, row["allowed_cidrs"])),
        headers=tuple(
            name for name, value in row["insert_headers"].items() if value.lower() == "true"
        ),
        connections_max=row["connection_limit"] if row["connection_limit"] > 0 else None,
        client_timeout_ms=row["timeout_client_data"],
        connect_timeout_ms=row["timeout_member_connect"],
        member_timeout_ms=row["timeout_member_data"],
        inspect_timeout_ms=row["timeout_tcp_inspect"],
    )


def _policy(work: Work, row: Ref) -> Policy:
    return Policy(
        action=row["action"],
        conditions=tuple(
            Condition(
                kind=one["type"],
                comparison=one["compare_type"],
                value=one["value"],
                key=one["key"],
                is_inverted=one["invert"],
            )
            for one in work.where(model.l7rules, l7policy_id=row["id"], admin_state_up=True)
        ),
        pool=row["redirect_pool_id"],
        url=row["redirect_url"] or row["redirect_prefix"],
        status=row["redirect_http_code"] or 302,
    )


def _pool(work: Work, row: Ref) -> Pool:
    """Return a pool. One that is off has no members: its requests must not go to another."""
    members = work.where(model.members, pool_id=row["id"], admin_state_up=True)
    monitors = work.where(model.monitors, pool_id=row["id"], admin_state_up=True)
    return Pool(
        id=row["id"],
        protocol=row["protocol"],
        algorithm=row["lb_algorithm"],
        members=tuple(map(_member, members)) if row["admin_state_up"] else (),
        monitor=next(map(_monitor, monitors), None),
        persistence=row["session_persistence"].get("type"),
        cookie=row["session_persistence"].get("cookie_name"),
        uses_tls=row["tls_enabled"],
    )


def _member(row: Ref) -> Member:
    return Member(
        id=row["id"],
        address=ip_address(row["address"]),
        port=row["protocol_port"],
        weight=row["weight"],
        is_backup=row["backup"],
        monitor_address=ip_address(row["monitor_address"]) if row["monitor_address"] else None,
        monitor_port=row["monitor_port"],
    )


def _monitor(row: Ref) -> Monitor:
    return Monitor(
        kind=row["type"],
        delay_s=row["delay"],
        timeout_s=row["timeout"],
        rise=row["max_retries"],
        fall=row["max_retries_down"],
        method=row["http_method"] or "GET",
        path=row["url_path"] or "/",
        codes=(row["expected_codes"] or "200").replace(" ", ""),
        http_version=row["http_version"] or "1.0",
        domain=row["domain_name"] and row["domain_name"].lower().rstrip("."),
    )
