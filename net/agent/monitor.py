"""Polls state that changes by itself: DHCP leases, meters, member health and dead daemons."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from ipaddress import ip_address

from atoll.bus import Body
from atoll.world import World
from net.agent.host import Host
from net.agent.kernel.neighbours import answers, open_interface
from net.agent.kernel.nftables import RulesError, counters
from net.agent.kernel.state import attached
from net.agent.least_connections import LeastConnections
from net.agent.netns import inside
from net.agent.rules.balancers import COUNTERS
from net.agent.rules.router import meter_name
from net.agent.servers.health import Prober, Target
from net.agent.servers.leases import Lease, read_leases
from net.agent.servers.processes import server_pid
from net.agent.servers.statistics import Statistics, statistics
from net.agent.shape import place
from net.agent.shapes.haproxy import balancer_folder
from net.plugins.links import guests
from net.protocol import host_names
from net.protocol.networks import Network, Port, Router

COUNT_INTERVAL_S = 10.0


def leased(cloud: str, id_: str, network: Network) -> list[tuple[Port, Lease]]:
    """Return the leases of a network, each with its port."""
    ports = {address: port for port in guests(network) for address in port.addresses}
    leases = read_leases(place(cloud, id_).folder)
    return [(ports[one.address], one) for one in leases if one.address in ports]


class Observer:
    """Polls one host. Each poll is cheap, as it runs every few seconds."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._leases: dict[tuple[str, int, int], dict[str, int]] = {}  # by file mtime and size
        self._prober = Prober()
        self._least_connections = LeastConnections(host.cloud)
        self._counted: dict[str, dict[str, tuple[int, int]]] = {}  # by router, then by counter
        self._count_at_s = 0.0

    def close(self) -> None:
        """Close all sockets."""
        self._prober.close()

    def poll(self, now_s: float) -> Body:
        """Return leases, meters and balancer statistics, and flag dead daemons. It blocks."""
        host, leases, routers = self._host, {}, {}
        if now_s >= self._count_at_s:
            self._counted, self._count_at_s = {}, now_s + COUNT_INTERVAL_S
        for id_, folders in host.servers.items():
            if not all(map(server_pid, folders)):
                host.pending.add(id_)
            thing = host.desired[id_].thing if id_ in host.desired else None
            if isinstance(thing, Router):
                routers[id_] = thing
            elif thing is not None and folders:
                with suppress(FileNotFoundError):
                    file = (folders[0] / "leases").stat()
                    key = (id_, file.st_mtime_ns, file.st_size)
                    leases[key] = (
                        self._leases[key] if key in self._leases else self._read(id_, thing)
                    )
        self._leases = leases
        expiries = {port: at for by_port in leases.values() for port, at in by_port.items()}
        metered = {
            id_: {one.id: counted.get(meter_name(one), (0, 0))[1] for one in router.meters}
            for id_, router in routers.items()
            if router.meters and (counted := self._counters(id_))
        }
        return {
            "leases": expiries,
            "metered": metered,
            "balancers": self._balancers(routers, now_s),
        }

    async def probe(self, world: World, network_id: str, port_id: str, address: str) -> Body:
        """Return whether a port has a guest, and whether that guest answers at an address."""
        network = self._host.networks().get(network_id)
        port = (
            next((one for one in guests(network) if one.id == port_id), None) if network else None
        )
        namespace, tap = host_names.namespace(self._host.cloud, network_id), host_names.tap(port_id)
        with suppress(OSError):  # the port does not exist yet, or was just deleted
            if port is not None and tap in await world.threads.run(attached, namespace):
                at = ip_address(address)
                sock = await world.threads.run(inside, namespace, partial(open_interface, tap))
                return {"is_attached": True, "answers": await answers(sock, port.mac, at)}
        return {"is_attached": False, "answers": False}

    def _balancers(self, routers: dict[str, Router], now_s: float) -> dict[str, Statistics]:
        """Return each balancer's statistics, and flag routers whose members' health changed."""
        host, by_balancer = self._host, {}
        balancers = [(id_, one) for id_, router in routers.items() for one in router.balancers]
        targets = (
            Target(host_names.namespace(host.cloud, id_), member, pool.monitor)
            for id_, balancer in balancers
            for pool in balancer.pools
            if pool.monitor and pool.is_probed
            for member in pool.members
        )
        failing = self._prober.poll(targets, now_s)
        for id_, balancer in balancers:
            stats = statistics(balancer_folder(place(host.cloud, id_).folder, balancer.id))
            states = stats["members"] if stats else {}
            for pool, one in ((its, member) for its in balancer.pools for member in its.members):
                if pool.is_probed:
                    healthy = "ONLINE" if one.weight else "DRAINING"
                    states[one.id] = "ERROR" if one.id in failing else healthy
                elif pool.protocol == "UDP" and states.get(one.id) == "ERROR":
                    failing.add(one.id)
                if (one.id in failing) != (one.id in host.failing):
                    host.pending.add(id_)
            if stats:
                stats["listeners"] |= {
                    one.id: self._udp(id_, one.id) for one in balancer.udp_listeners
                }
                by_balancer[balancer.id] = stats
        host.failing = failing
        self._least_connections.poll(routers, failing, now_s)
        return by_balancer

    def _udp(self, router: str, listener: str) -> dict[str, int]:
        counted = self._counters(router)
        flows, inward, outward = (counted.get(f"{name}_{listener}", (0, 0)) for name in COUNTERS)
        return dict(zip(COUNTERS, (flows[0], inward[1], outward[1]), strict=True))

    def _counters(self, router: str) -> dict[str, tuple[int, int]]:
        if router not in self._counted:
            with suppress(OSError, RulesError):  # its namespace was just deleted
                self._counted[router] = inside(
                    host_names.namespace(self._host.cloud, router), counters
                )
        return self._counted.get(router, {})

    def _read(self, id_: str, network: Network) -> dict[str, int]:
        return {port.id: lease.expiry_s for port, lease in leased(self._host.cloud, id_, network)}
