"""Runs a reachability check: chooses the packet, traces it, and probes the receiving guest."""

from __future__ import annotations

import shlex
from dataclasses import asdict, dataclass, replace
from ipaddress import ip_address

from sqlalchemy import select

from atoll.failures import UnavailableError
from atoll.json_types import Json
from atoll.sql.transaction import Caller
from net import model
from net.errors import InvalidInput
from net.facade import Net
from net.model.rows import FixedIp, HostRow, PortRow
from net.protocol.values import Address
from net.service import addresses
from net.service.hosts.scheduling import first_host, is_alive
from net.service.ip import parse_address
from net.service.owners import SERVICE_OWNERS
from net.service.ports import PORTS, subnets_of
from net.service.reachability import edges, remedies
from net.service.reachability.findings import Obstacle, Packet, Remedy
from net.service.reachability.walk import NOT_VISIBLE, OUTSIDE, Hop, Walk
from net.service.transaction import Transaction

PROBE_DEADLINE_S = 10.0
AGENT_DOWN = "agent_down"


@dataclass(frozen=True, slots=True)
class Trace:
    """The result of tracing a packet: its hops, and either an obstacle or the receiving port."""

    packet: Packet
    hops: list[Hop]
    obstacle: Obstacle | None = None
    receiver: PortRow | None = None
    beyond: Obstacle | None = None  # outside the cloud; reported once nothing inside stops it


async def run(net: Net, caller: Caller, body: Json) -> Json:
    """Run a check and return the verdict as the API shows it. On cancel: nothing happens."""
    result = await net.read(caller, _trace_to_the_edges, net, body)
    obstacle, port = result.obstacle, result.receiver
    if port and port is not OUTSIDE and port["device_owner"] not in SERVICE_OWNERS:
        obstacle = await _probe(net, caller, port, result.packet.target.version)
    if result.beyond and obstacle:
        predicate = f"{obstacle.predicate}; also, the outside {result.beyond.predicate}"
        obstacle = replace(obstacle, predicate=predicate)
    elif result.beyond:
        obstacle, result = result.beyond, replace(result, hops=result.hops[:1])
    verdict = {
        "hops": [_show(caller, hop) for hop in result.hops],
        "obstacle": None,
        "remedy": None,
    }
    if obstacle is None:
        return {
            **verdict,
            "reachable": True,
            "summary": f"Nothing in the cloud stops {result.packet}.",
        }
    view = _show(caller, obstacle)
    return {
        **verdict,
        "reachable": None if obstacle.kind in (NOT_VISIBLE, AGENT_DOWN) else False,
        "summary": view["description"],
        "obstacle": {"kind": obstacle.kind, **view},
        "remedy": asdict(obstacle.remedy) if obstacle.remedy and view["id"] else None,
    }


def _trace_to_the_edges(tx: Transaction, net: Net, body: Json) -> Trace:
    """Trace a packet, including what depends on this machine and its settings."""
    if body["destination"]["ip_address"] == str(edges.CLOUD):
        return _trace_to_the_cloud(tx, body, has_cloud_access=net.cloud_access is not None)
    result = trace(tx, body)
    try:
        if result.receiver is OUTSIDE:
            edges.check_not_host(
                result.packet, net.cloud_access.direct(tx) if net.cloud_access else ()
            )
        elif result.receiver and result.hops[0].row is OUTSIDE:
            edges.check_entry(tx, result.packet, net.lan)
    except Obstacle as obstacle:
        if result.receiver is OUTSIDE:
            return Trace(result.packet, result.hops[:-1], obstacle)
        return replace(result, beyond=obstacle)
    return result


def _trace_to_the_cloud(tx: Transaction, body: Json, *, has_cloud_access: bool) -> Trace:
    port, sources = _end(tx, body["source"])
    sources = [one for one in sources if one.version == 4]
    if port is OUTSIDE or not sources:
        raise InvalidInput(f"only a port with an IPv4 address can reach {edges.CLOUD}")
    packet = _packet(sources[0], edges.CLOUD, body)
    hops = [Hop("port", port, f"sends {packet}, which its host answers")]
    try:
        edges.check_cloud(tx, port, packet, has_cloud_access=has_cloud_access)
    except Obstacle as obstacle:
        return Trace(packet, hops, obstacle)
    return Trace(packet, hops)


def _packet(source: Address, target: Address, body: Json) -> Packet:
    if (body["port"] is None) != (body["protocol"] == "icmp"):
        raise InvalidInput("tcp and udp need a port, and icmp has none")
    return Packet(source, target, body["protocol"], body["port"])


def trace(tx: Transaction, body: Json) -> Trace:
    """Trace the requested packet to a port's fixed IP or, without a route, to its floating IP."""
    (source, sources), (goal, targets) = (
        _end(tx, body[name]) for name in ("source", "destination")
    )
    pairs = [(one, other) for one in sources for other in targets if one.version == other.version]
    if not pairs:
        raise InvalidInput("source and destination have no addresses of the same IP version")
    packet = _packet(*pairs[0], body)
    if source["device_owner"] in SERVICE_OWNERS or (source is not OUTSIDE and source == goal):
        raise InvalidInput("the source must be the port of another guest, or an address outside")
    direct = _walk(tx, source, goal, packet)
    is_lost = direct.obstacle is not None and direct.obstacle.kind == "no_route"
    if goal is OUTSIDE:
        # A packet for a port of the same project must not count as delivered outside.
        meant = (
            _own_port_at(tx, source, packet.target)
            if is_lost or direct.receiver is OUTSIDE
            else None
        )
        return _walk(tx, source, meant, packet) if meant else direct
    if not is_lost:
        return direct
    if outer := _from_outside(tx, goal, packet):
        around = _walk(tx, source, goal, outer)
        return around if source is OUTSIDE or not around.obstacle else direct
    subnet = addresses.subnet_with(subnets_of(tx, goal["network_id"]), packet.target)
    if source is OUTSIDE and subnet and packet.target.version == 4:
        remedy = remedies.suggest_floating_ip(tx, goal, subnet, packet.target)
        return replace(
            direct, obstacle=Obstacle("no_floating_ip", "port", goal, "has no floating IP", remedy)
        )
    router = subnet and addresses.router_at_gateway(tx, subnet)
    is_unpublished = not tx.count(model.ndp_proxies, ip_address=str(packet.target))
    if source is OUTSIDE and router and router["enable_ndp_proxy"] and is_unpublished:
        remedy = remedies.publish(router, goal, packet.target)
        return replace(
            direct, obstacle=Obstacle("no_ndp_proxy", "port", goal, "has no NDP proxy", remedy)
        )
    return direct


def _walk(tx: Transaction, source: PortRow, goal: PortRow, packet: Packet) -> Trace:
    walk = Walk(tx)
    try:
        return Trace(packet, walk.hops, receiver=walk.connect(source, goal, packet))
    except Obstacle as obstacle:
        return Trace(packet, walk.hops, obstacle)


def _end(tx: Transaction, end: Json) -> tuple[PortRow, list[Address]]:
    """Return the port of a source or destination, and its candidate addresses."""
    port = PORTS.get_owned(tx, end["port_id"]) if end["port_id"] else OUTSIDE
    if not end["ip_address"]:
        if port is OUTSIDE:
            raise InvalidInput("source and destination each need a port_id or an ip_address")
        return port, [ip_address(one["ip_address"]) for one in addresses.of_port(tx, port["id"])]
    address = parse_address(end["ip_address"])
    if (
        address.is_multicast
        or address.is_loopback
        or address.is_link_local
        or address.is_reserved
        or address.is_unspecified
    ):
        raise InvalidInput(f"{address} is not a routable address")
    return port, [address]


def _own_port_at(tx: Transaction, source: PortRow, address: Address) -> PortRow | None:
    """Return the port of the sender's project that has an address, if it is the only one."""
    holders = select(model.fixed_ips.c.port_id).filter_by(ip_address=str(address))
    ports = tx.where(model.ports, model.ports.c.id.in_(holders), project_id=source["project_id"])
    return ports[0] if len(ports) == 1 and source is not OUTSIDE else None


def _from_outside(tx: Transaction, port: PortRow, packet: Packet) -> Packet | None:
    """Return the packet as sent to a port's floating IP or port forwarding, if it has one."""
    if packet.target.version != 4:
        return None
    for floating in tx.where(model.floating_ips, port_id=port["id"]):
        return replace(packet, target=ip_address(floating["floating_ip_address"]))
    for forwarding in tx.where(
        model.forwardings, internal_port_id=port["id"], protocol=packet.protocol
    ):
        if (
            packet.port is not None
            and forwarding["internal_first"] <= packet.port <= forwarding["internal_last"]
        ):
            (floating,) = tx.where(model.floating_ips, id=forwarding["floatingip_id"])
            number = forwarding["external_first"] - forwarding["internal_first"] + packet.port
            return replace(packet, target=ip_address(floating["floating_ip_address"]), port=number)
    return None


async def _probe(net: Net, caller: Caller, port: PortRow, version: int) -> Obstacle | None:
    """Probe a port's guest by ARP or neighbour discovery; return an obstacle if it is silent."""

    def find(tx: Transaction) -> tuple[list[HostRow], list[FixedIp]]:
        hosts = tx.where(model.hosts, name=port["host"] or first_host(tx))
        return [one for one in hosts if is_alive(tx, one)], addresses.of_port(tx, port["id"])

    hosts, fixed_ips = await net.read(caller, find)
    own = [
        fixed["ip_address"]
        for fixed in fixed_ips
        if ip_address(fixed["ip_address"]).version == version
    ]
    agent_down = Obstacle(
        AGENT_DOWN, "port", port, "may receive it, but no network agent answers for its host"
    )
    if not hosts or not own:
        return agent_down if own else None
    request = {"probe": {"network": port["network_id"], "port": port["id"], "address": own[0]}}
    try:
        reply = await net.bus.call(f"net.{hosts[0]['name']}", request, deadline_s=PROBE_DEADLINE_S)
    except UnavailableError:
        return agent_down
    if reply["answers"]:
        return None
    if not reply["is_attached"]:
        is_server = port["device_owner"].startswith("compute:") and port["device_id"]
        start = Remedy(
            "Start the server.", f"openstack server start {shlex.quote(port['device_id'])}"
        )
        return Obstacle(
            "no_answer",
            "port",
            port,
            "has no running guest",
            start if is_server else Remedy("Attach the port to a server."),
        )
    lease = "" if port["id"] in hosts[0]["leases"] else ", and has no DHCP lease"
    remedy = Remedy(f"In the guest, bring up the interface {port['mac_address']} with {own[0]}.")
    return Obstacle(
        "no_answer", "port", port, f"has a guest that does not answer at {own[0]}{lease}", remedy
    )


def _show(caller: Caller, step: Hop | Obstacle) -> Json:
    row, noun = step.row, step.type.replace("_", " ")
    if row is OUTSIDE:
        subject = "The outside"
    elif caller.is_admin or row["project_id"] == caller.project_id:
        subject = f"{noun.capitalize()} {row['name'] or row['id']}"
    else:
        row, subject = OUTSIDE, f"A {noun} of another project"
    return {
        "type": step.type,
        "id": row["id"] or None,
        "name": row["name"],
        "description": f"{subject} {step.predicate}.",
    }
