"""Configures dnsmasq: DHCP and DNS in a network, and router advertisements in a router.

Addresses are assigned statically, so losing dnsmasq's state is harmless. Queries for names other
than the guests' go to `DNS_PORT`, which forwards them to the host's name servers.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from net.agent.rules.network import METADATA
from net.agent.shape import Server
from net.protocol.host_names import LAN, leg
from net.protocol.networks import Network, Port, Router, Subnet
from net.protocol.values import Address, Range

DOMAIN = "openstacklocal"
DNS_PORT = 5353
LEASE_S = 86_400
LEASE_V6_S = 600
"""Short, because a lease belongs to a DUID: a reinstalled guest must wait for it to expire."""
LEASES_MAX = 100_000
ADVERTISING_INTERVAL_S = 60
ROUTER_LIFE_S = 1800

_MODES = {"slaac": "ra-only", "dhcpv6-stateless": "ra-stateless", "dhcpv6-stateful": "static"}


def dhcp_servers(network: Network, folder: Path) -> tuple[Server, ...]:
    """Return a network's dnsmasq, with its files in `folder`; none if no subnet has DHCP."""
    served = [subnet for subnet in network.subnets if subnet.is_served]
    own = [at for port in network.ports if port.role == "service" for at in port.addresses]
    if not served or not own:
        return ()
    domain = network.domain or DOMAIN
    arguments = (
        *_command(folder),
        f"--server=127.0.0.1#{DNS_PORT}",
        f"--interface={LAN}",
        f"--domain={domain}",
        f"--local=/{DOMAIN}/",
        f"--addn-hosts={folder}/names",
        "--dhcp-authoritative",
        "--dhcp-ignore-clid",
        "--dhcp-ignore-names",
        f"--dhcp-lease-max={LEASES_MAX}",
        f"--dhcp-hostsfile={folder}/hosts",
        f"--dhcp-optsfile={folder}/options",
        *map(_range, served),
    )
    guests = [port for port in network.ports if port.role == "guest" and port.is_here]
    options = [line for subnet in served for line in _options(network, subnet, own)]
    files = {
        "hosts": _lines(line for port in guests for line in _hosts(port, served)),
        "names": _lines(
            f"{at} {_name(port, at)}.{domain} {_name(port, at)}"
            for port in network.ports
            for at in port.addresses
        ),
        "options": _lines((*options, *(line for port in guests for line in _extras(port)))),
    }
    return (Server(folder, arguments, files),)


def advertisers(router: Router, folder: Path) -> tuple[Server, ...]:
    """Return the dnsmasq that sends a router's advertisements; none if it has no prefixes."""
    arguments = []
    for one in router.legs if router.is_up else ():
        name = leg(one.id)
        for prefix in one.advertised:
            first, length, mode = prefix.range[0], _length(prefix.range), _MODES[prefix.mode]
            arguments.append(f"--dhcp-range={first},{mode},{length},{LEASE_S}")
        if servers := [at for prefix in one.advertised for at in prefix.name_servers]:
            arguments.append(f"--dhcp-option=tag:{name},option6:dns-server,{_listed(servers)}")
        if one.advertised:
            times = f"{ADVERTISING_INTERVAL_S},{ROUTER_LIFE_S}"
            arguments += (f"--interface={name}", f"--ra-param={name},mtu:{one.mtu},{times}")
    command = (*_command(folder), "--port=0", "--enable-ra", "--quiet-ra", *arguments)
    return (Server(folder, command),) if arguments else ()


def _command(folder: Path) -> tuple[str, ...]:
    return (
        "dnsmasq",
        "--conf-file=/dev/null",
        "--user=nobody",
        f"--pid-file={folder}/pid",
        f"--dhcp-leasefile={folder}/leases",
        "--no-hosts",
        "--no-resolv",
        "--except-interface=lo",
        "--bind-dynamic",
        "--quiet-dhcp",
        "--quiet-dhcp6",
    )


def _range(subnet: Subnet) -> str:
    range_ = subnet.range
    rest = f"{range_.netmask},{LEASE_S}"
    if range_.version == 6:
        rest = f"{_length(range_)},{LEASE_V6_S}"
    return f"--dhcp-range=set:{_tag(subnet.id)},{range_[0]},static,{rest}"


def _length(range_: Range) -> int:
    """Return the IPv6 prefix length to serve. dnsmasq serves the first /64 of a larger subnet."""
    return max(range_.prefixlen, 64)


def _hosts(port: Port, served: Sequence[Subnet]) -> Iterator[str]:
    """Yield a port's lines for the hosts file. A guest derives a SLAAC address by itself."""
    tag = f",set:{_tag(port.id)}" if port.options else ""
    for at in port.addresses:
        is_stateful = any(at in one.range and one.mode == "dhcpv6-stateful" for one in served)
        if at.version == 4 or is_stateful or tag:
            # Without the trailing dot, dnsmasq reads a name like `12h` or `ignore` as a keyword.
            yield f"{port.mac},{_listed([at])},{_name(port, at)}.{tag}"


def _options(network: Network, subnet: Subnet, service: Sequence[Address]) -> Iterator[str]:
    """Yield a subnet's lines for the DHCP options file."""
    tag = f"tag:{_tag(subnet.id)}"
    own = [one for one in service if one in subnet.range][:1]
    servers = [one for one in subnet.name_servers or own if one.version == subnet.range.version]
    if subnet.range.version == 6:
        yield f"{tag},option6:dns-server,{_listed(servers)}".rstrip(",")
        yield f"{tag},option6:domain-search,{network.domain or DOMAIN}"
        return
    yield f"{tag},option:mtu,{network.mtu}"
    yield f"{tag},option:dns-server,{_listed(servers)}".rstrip(",")
    ways = {f"{METADATA}/32": via for via in own}
    if subnet.gateway is None:
        yield f"{tag},option:router"  # else dnsmasq names itself
    else:
        yield f"{tag},option:router,{subnet.gateway}"
        ways["0.0.0.0/0"] = subnet.gateway  # clients with static routes ignore the router option
    ways |= {str(route.to): route.via for route in subnet.routes}
    if ways:
        listed = ",".join(f"{to},{via}" for to, via in ways.items())
        yield f"{tag},option:classless-static-route,{listed}"


def _extras(port: Port) -> Iterator[str]:
    for option in port.options:
        kind = "option6:" if option.version == 6 else "" if option.name.isdigit() else "option:"
        yield f"tag:{_tag(port.id)},{kind}{option.name},{option.value}".rstrip(",")


def _name(port: Port, address: Address) -> str:
    return port.name or f"host-{str(address).replace('.', '-').replace(':', '-')}"


def _listed(addresses: Iterable[Address]) -> str:
    return ",".join(f"[{one}]" if one.version == 6 else str(one) for one in addresses)


def _tag(id_: str) -> str:
    return f"t{id_.replace('-', '')}"


def _lines(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
