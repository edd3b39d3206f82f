"""What dnsmasq is told of a network; it gives out addresses, and answers for names.

Each guest has its address before it asks, so nothing that dnsmasq remembers is missed when it is
lost. Names of guests follow from their addresses. All other names are asked for at `DNS_PORT`,
behind which the host's own name servers are.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path

from net.agent.shape import Server
from net.naming import LAN
from net.values import Address
from net.wanted import Network, Port, Subnet

DOMAIN = "openstacklocal"
DNS_PORT = 5353
METADATA = IPv4Address("169.254.169.254")
FILES = ("hosts", "names", "options")
"""What dnsmasq reads again when it is told to."""
LEASE_S = 86_400
LEASES_MAX = 100_000


def dhcp_server(network: Network, folder: Path) -> Server | None:
    """Return what serves a network, or nothing where no subnet is served.

    Args:
        network: what is wanted.
        folder: for the files that dnsmasq reads and writes.
    """
    served = [subnet for subnet in network.subnets if subnet.is_served]
    if not served or not _own_addresses(network):
        return None
    arguments = (
        "dnsmasq",
        "--conf-file=/dev/null",
        "--user=nobody",
        f"--pid-file={folder}/pid",
        "--no-hosts",
        "--no-resolv",
        f"--server=127.0.0.1#{DNS_PORT}",
        f"--interface={LAN}",
        "--except-interface=lo",
        "--bind-dynamic",
        f"--domain={DOMAIN}",
        f"--local=/{DOMAIN}/",
        f"--addn-hosts={folder}/names",
        "--dhcp-authoritative",
        "--dhcp-ignore-clid",
        "--quiet-dhcp",
        f"--dhcp-leasefile={folder}/leases",
        f"--dhcp-lease-max={LEASES_MAX}",
        f"--dhcp-hostsfile={folder}/hosts",
        f"--dhcp-optsfile={folder}/options",
        *(
            f"--dhcp-range=set:{_tag(one)},{one.range[0]},static,{one.range.netmask},{LEASE_S}"
            for one in served
        ),
    )
    files = {
        "hosts": _lines(f"{port.mac},{at},{_name(at)}" for port, at in _guests(network)),
        "names": _lines(f"{at} {_name(at)}.{DOMAIN} {_name(at)}" for _, at in _guests(network)),
        "options": _lines(line for subnet in served for line in _options(network, subnet)),
    }
    return Server(folder, arguments, files)


def stale_leases(leases: str, hosts: str) -> list[tuple[str, IPv4Address]]:
    """Return the MACs and addresses of leases whose address is no longer that guest's.

    Whoever gets such an address next would be refused it.

    Args:
        leases: dnsmasq's file: a line of expiry, MAC, address, name and client each.
        hosts: what it is told of guests.
    """
    ours = {tuple(line.split(",")[:2]) for line in hosts.splitlines()}
    held = [tuple(line.split()[1:3]) for line in leases.splitlines() if line[:1].isdigit()]
    return [(mac, IPv4Address(address)) for mac, address in held if (mac, address) not in ours]


def _options(network: Network, subnet: Subnet) -> Iterator[str]:
    """Yield what guests of a subnet are told, besides their address."""
    tag = f"tag:{_tag(subnet)}"
    own = next((one for one in _own_addresses(network) if one in subnet.range), None)
    servers = subnet.name_servers or ((own,) if own else ())
    yield f"{tag},option:mtu,{network.mtu}"
    yield f"{tag},option:dns-server,{','.join(map(str, servers))}" if servers else f"{tag},6"
    ways = [f"{METADATA}/32,{own}"] if own else []
    ways += [f"{route.to},{route.via}" for route in subnet.routes]
    if subnet.gateway is None:
        yield f"{tag},option:router"  # else dnsmasq names itself
    else:
        yield f"{tag},option:router,{subnet.gateway}"
        ways.append(f"0.0.0.0/0,{subnet.gateway}")  # who takes routes looks at nothing else
    if ways:
        yield f"{tag},option:classless-static-route,{','.join(ways)}"


def _guests(network: Network) -> Iterator[tuple[Port, Address]]:
    for port in network.ports:
        for address in port.addresses:
            yield port, address


def _own_addresses(network: Network) -> tuple[Address, ...]:
    return tuple(a for port in network.ports if port.role == "service" for a in port.addresses)


def _name(address: Address) -> str:
    return f"host-{str(address).replace('.', '-')}"


def _tag(subnet: Subnet) -> str:
    return f"s{subnet.id.replace('-', '')}"


def _lines(lines: Iterator[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
