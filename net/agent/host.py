"""Reconciles a host's kernel with the desired state. Only the kernel stores what was applied.

All methods block, and only one thread may call them at a time.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from atoll.agent.revisions import Version
from atoll.log import get_logger
from net.agent.connection_filter import GroupFilter, connection_state, keeps, narrows
from net.agent.firewalls import Firewalls
from net.agent.kernel.apply import delete_namespace, execute
from net.agent.kernel.connections import delete_connections
from net.agent.kernel.neighbours import announce
from net.agent.kernel.nftables import RulesError, loaded_stamp
from net.agent.kernel.state import Unchanged, read
from net.agent.lan import publish
from net.agent.metadata_sockets import NetworkSockets, open_sockets
from net.agent.netns import inside, namespaces
from net.agent.plan import AddAddress, AddLink, ConfigureLink, ServerStep, Step, plan, unknown_taps
from net.agent.report import Plugged, Report
from net.agent.rules.table import Stamp, digest
from net.agent.servers.processes import find_servers, server_pid
from net.agent.shape import Link, Shape, place
from net.agent.shapes.haproxy import balancer_folder
from net.agent.shapes.host import SETTINGS, host_place, host_shape, our_part
from net.agent.shapes.network import (
    SETTINGS as NETWORK_SETTINGS,
)
from net.agent.shapes.network import (
    STATIC,
    check_guarantees,
    network_shape,
)
from net.agent.shapes.router import router_shape
from net.plugins.interface import Site, load_plugin
from net.plugins.links import guests
from net.protocol import host_names
from net.protocol.networks import Document, Network, Router, Thing
from net.protocol.values import Address, Endpoint
from net.settings import NetSettings, parse_lan

UPLINKS, PLUGIN = "host", "plugin"
"""The ids under which problems of the host's own interfaces and of its plug-in are reported."""
INTERFACES = Path("/sys/class/net")

log = get_logger()


class Host:
    """The networks and routers of one cloud on this host.

    Attributes:
        desired: the latest documents, by id.
        ports: the guests' ports that are ready, by id.
        sockets: the sockets for guests' metadata and DNS requests, by network id.
        servers: the folders of the started daemons, by network id, router id or `PLUGIN`.
        pending: the ids to reconcile again soon.
        failing: the ids of load balancer members that are down.
    """

    def __init__(
        self, cloud: str, settings: NetSettings | None = None, address: Address | None = None
    ) -> None:
        """Load the plug-in. `address` is the host's tunnel endpoint.

        Raises:
            RefusedError: the plug-in is not installed.
        """
        self.cloud = cloud
        self._site = Site(cloud, settings or NetSettings(), address)
        self.plugin = load_plugin(self._site.settings.plugin)
        self._lan = parse_lan(self._site.settings.lan)
        self.desired: dict[str, Document] = {}
        self.ports: dict[str, Plugged] = {}
        self.sockets: dict[str, NetworkSockets] = {}
        self.servers: dict[str, list[Path]] = {}
        self.pending: set[str] = set()
        self.failing: set[str] = set()
        self._has_cloud_access = False
        self._apis: frozenset[Endpoint] = frozenset()
        self._hosts: set[Address] = set()  # this host's addresses, and its peers'
        self._in_force: dict[str, Thing] = {}  # the state last applied to open connections
        self._done: dict[str, int] = {}
        self._problems: dict[str, dict[str, str]] = {}  # by document, then by what failed
        self._announced: dict[str, list[AddAddress]] = {}  # addresses that were announced once
        self._taps: dict[str, list[str]] = {}  # taps that no document names, by network
        self._plugged: dict[str, dict[str, Plugged]] = {}  # `ports`, by network
        self._waiting: set[str] = set()  # ids with a veth whose peer is new or missing
        self._unchanged = Unchanged(NETWORK_SETTINGS)
        self._firewalls = Firewalls(cloud)
        self._stamp: Stamp | None = None  # the expected stamp of the host's own rules

    def set_desired(self, document: Document) -> None:
        """Store the desired state of a network or router.

        Raises:
            ValueError: the document belongs to another cloud, or is older than the stored one.
        """
        if document.cloud != self.cloud:
            raise ValueError(f"this is the agent of cloud {self.cloud}, not of {document.cloud}")
        old = self.desired.get(document.id)
        if old is not None:
            _check_age(document, old.epoch, old.revision)
            if isinstance(old.thing, Network) and isinstance(document.thing, Network):
                document = replace(document, thing=with_forgotten(document.thing, old.thing))
        self.desired[document.id] = document
        self._unchanged.forget(host_names.namespace(self.cloud, document.id))

    def set_cloud_access(
        self, *, is_enabled: bool, apis: frozenset[Endpoint] = frozenset()
    ) -> None:
        """Let guests reach the cloud's APIs, or not, from the next `reconcile` on.

        Args:
            is_enabled: whether their connections to the metadata address are relayed.
            apis: the hosts' addresses and ports to which they may also connect directly.
        """
        if apis != self._apis:
            self._apis = apis
            self._unchanged.clear()
            self.pending.update(self.desired)
        if is_enabled != self._has_cloud_access:
            self._has_cloud_access = is_enabled
            self.pending.update(self.sockets)
            self.close()

    def reconcile(self, ids: Collection[str] | None = None) -> Report:
        """Apply the desired state to the kernel, and return a report.

        Args:
            ids: the networks and routers to reconcile; all by default.
        """
        due = set(self.desired) if ids is None else self.desired.keys() & {*ids, *self._waiting}
        before = {id_: self._problems.pop(id_, None) for id_ in (*due, UPLINKS, PLUGIN)}
        self.pending -= before.keys()
        existing = self._reconcile_namespaces(due)  # first, as veth pairs connect namespaces
        networks, hosts = self.networks(), self._hosts
        with self._recording_problem(UPLINKS):
            self._reconcile_host(networks, existing, is_check=ids is None)
        if ids is None:
            due = {id_ for id_ in due if before[id_] or before[PLUGIN] or not self._is_intact(id_)}
        elif self._hosts - hosts:  # each router has rules that keep its guests from the hosts
            routers = {id_ for id_, one in self.desired.items() if isinstance(one.thing, Router)}
            before |= {id_: self._problems.get(id_) for id_ in routers - due}
            due |= routers
        self._reconcile_some(due, networks, existing)
        if self._waiting:
            self._reconcile_some(self.desired.keys() & self._waiting, networks, existing)
        for id_, old in before.items():
            if (new := self._problems.get(id_)) and new != old:  # else retry at the next check
                log.error(
                    "a network did not reach its desired state",
                    id=id_,
                    reason="; ".join(new.values()),
                )
                self.pending.add(id_)
        problems = {id_: why for by_part in self._problems.values() for id_, why in by_part.items()}
        return Report(dict(self._done), problems, sorted(self._unknown(existing)))

    def networks(self) -> dict[str, Network]:
        """Return the desired networks of this host, by id."""
        return {i: one.thing for i, one in self.desired.items() if isinstance(one.thing, Network)}

    def drift(self) -> dict[str, Sequence[Step]]:
        """Return the steps that `reconcile` would run now, by id, without running them."""
        existing, machine = namespaces(), read(host_place(self.cloud), SETTINGS)
        shape, _ = self._host_shape(self.networks(), machine)
        differences: dict[str, Sequence[Step]] = {UPLINKS: plan(shape, our_part(machine, shape))}
        for id_, document in self.desired.items():
            if document.thing is not None:
                with suppress(ValueError):  # already reported as a problem
                    differences[id_] = self._plan(
                        document, self._shape(document, document.thing), existing
                    )
        return {id_: steps for id_, steps in differences.items() if steps}

    def has_own_rules(self) -> bool:
        """Return whether the rules in the host's own namespace are unchanged since loading."""
        return loaded_stamp(host_place(self.cloud)) == self._stamp

    def close(self) -> None:
        """Close all sockets. The networks keep working."""
        self._unchanged.clear()
        for id_ in tuple(self.sockets):
            self._close_sockets(id_)

    @contextmanager
    def _recording_problem(self, id_: str, part: str = "") -> Iterator[None]:
        """Record an error in the block as a problem of `id_` or of its `part`, and suppress it."""
        try:
            yield
        except (OSError, RulesError, ValueError) as error:
            self._problems.setdefault(id_, {})[part or id_] = str(error)[:1000]

    def _is_intact(self, id_: str) -> bool:
        """Return whether a network is unchanged since it was last reconciled."""
        with suppress(OSError):  # its namespace was just deleted
            is_unchanged = host_names.namespace(self.cloud, id_) in self._unchanged
            return is_unchanged and all(map(server_pid, self.servers.get(id_, ())))
        return False

    def _reconcile_namespaces(self, ids: Iterable[str]) -> Collection[str]:
        """Create and delete namespaces; return the names of all that exist."""
        existing, bare = namespaces(), plan(Shape(settings=STATIC), None)
        for id_ in (*ids, *([host_names.SWITCH] if self.plugin.has_namespace else [])):
            where, document = place(self.cloud, id_), self.desired.get(id_)
            with self._recording_problem(id_ if document else PLUGIN):
                if document is not None and document.thing is None:
                    self._remove(document, existing)
                elif where.namespace not in existing:
                    delete_namespace(where)  # its daemons survive if it was deleted by hand
                    self._close_sockets(id_)
                    self._unchanged.forget(where.namespace)
                    execute(where, bare)
        return namespaces()

    def _reconcile_some(
        self, ids: set[str], networks: dict[str, Network], existing: Collection[str]
    ) -> None:
        """Reconcile networks first, then routers, which announce themselves on those networks."""
        ports_by_network = {}
        for id_ in sorted(ids & networks.keys()):
            self._problems.pop(id_, None)
            with self._recording_problem(id_):
                ports_by_network[id_] = self._reconcile_network(
                    self.desired[id_], networks[id_], existing
                )
                check_guarantees(self._site, networks[id_])
        with self._recording_problem(PLUGIN):
            self.servers[PLUGIN] = []
            self.plugin.connect(self._site, networks)
            daemons = find_servers(place(self.cloud, host_names.SWITCH).folder)
            self.servers[PLUGIN] = [server.folder for server in daemons]
            for id_, ports in ports_by_network.items():
                self._offer(id_, ports)
                self._done[id_] = self.desired[id_].revision
        for id_ in sorted(ids):
            if isinstance(router := self.desired[id_].thing, Router):
                self._problems.pop(id_, None)
                with self._recording_problem(id_):
                    self._reconcile_router(self.desired[id_], router, existing)

    def _reconcile_network(
        self, document: Document, network: Network, existing: Collection[str]
    ) -> dict[str, Plugged]:
        """Reconcile a network's namespace; return the ports that have a tap."""
        id_, where = document.id, place(self.cloud, document.id)
        shape = self._shape(document, network)
        self._unchanged.mark(where.namespace)  # our own steps count as changes, and are checked
        steps = self._plan(document, shape, existing)
        self._wait_for(id_, shape, steps, existing)
        self.servers[id_] = []
        subports = {host_names.tap(port.id): port.id for port in guests(network) if port.parent}
        parts: dict[str, list[Step]] = {}
        for step in steps:
            part = (
                subports.get(step.name, id_) if isinstance(step, AddLink | ConfigureLink) else id_
            )
            parts.setdefault(part, []).append(step)
        execute(where, parts.pop(id_, ()))
        for part, own in parts.items():  # without VLAN support, only these subports fail
            with self._recording_problem(id_, part):
                execute(where, own)
        self.servers[id_] = [server.folder for server in shape.servers]
        old = self._in_force.get(id_)
        if old is not network and (not isinstance(old, Network) or narrows(old, network)):
            inside(where.namespace, partial(delete_connections, GroupFilter(network).allows))
        self._in_force[id_] = network
        if not shape.servers:
            self._close_sockets(id_)
        elif id_ not in self.sockets:
            open_all = partial(open_sockets, has_cloud_access=self._has_cloud_access)
            self.sockets[id_] = inside(where.namespace, open_all)
        return {
            port.id: Plugged(where.namespace, host_names.tap(port.id), port.mac, network.mtu)
            for port in guests(network)
            if port.parent is None
        }

    def _reconcile_router(
        self, document: Document, router: Router, existing: Collection[str]
    ) -> None:
        """Reconcile a router's namespace. A failing load balancer does not affect the rest."""
        id_, where = document.id, place(self.cloud, document.id)
        shape = self._shape(document, router)
        steps = self._plan(document, shape, existing)
        self._wait_for(id_, shape, steps, existing)
        self.servers[id_] = []
        execute(where, [step for step in steps if not isinstance(step, ServerStep)])
        self._announce(id_, where.namespace, shape, steps)
        owners = {balancer_folder(where.folder, one.id): one.id for one in router.balancers}
        for step in steps:
            if isinstance(step, ServerStep):
                with self._recording_problem(id_, owners.get(step.server.folder, id_)):
                    execute(where, [step])
        failed = self._problems.get(id_, {})
        folders = (server.folder for server in shape.servers)
        self.servers[id_] = [one for one in folders if owners.get(one, id_) not in failed]
        if self._in_force.get(id_) != (state := connection_state(router, self.failing)):
            inside(where.namespace, partial(delete_connections, partial(keeps, state)))
        self._in_force[id_], self._done[id_] = state, document.revision

    def _reconcile_host(
        self, networks: dict[str, Network], existing: Collection[str], *, is_check: bool
    ) -> None:
        """Reconcile the cloud's interfaces and rules in the host's own namespace."""
        where = host_place(self.cloud)
        machine = read(where, SETTINGS)
        wireless = frozenset(n for n in machine.links if (INTERFACES / n / "phy80211").exists())
        if machine.links != self._site.interfaces:
            self._unchanged.clear()  # segments depend on them
        self._site = replace(self._site, interfaces=machine.links, wireless=wireless)
        shape, problems = self._host_shape(networks, machine)
        self._stamp = shape.stamp
        links = {**machine.links, **shape.links}.values()
        self._hosts = {one.ip for link in links for one in link.addresses}
        self._hosts.update(
            at for one in networks.values() if one.segment for at in one.segment.peers
        )
        steps = plan(shape, our_part(machine, shape), waiting=self._missing(shape, existing))
        self._wait_for(UPLINKS, shape, steps, existing)
        execute(where, steps)
        self._announce(UPLINKS, where.namespace, shape, steps)
        if steps or (is_check and shape.links):
            self._firewalls.admit([name for name, link in shape.links.items() if link.addresses])
        if steps or is_check:
            routed = {one.network for link in shape.links.values() for one in link.addresses}
            publish(self.cloud, self._lan if self._lan and self._lan.range in routed else None)
        if problems:
            raise ValueError("; ".join(problems))

    def _host_shape(self, networks: dict[str, Network], machine: Shape) -> tuple[Shape, list[str]]:
        cables: dict[str, Link] = {}
        for id_, network in networks.items():
            with suppress(ValueError):  # reported as a problem of the network
                cables |= self.plugin.host_links(self._site, id_, network)
        return host_shape(self.cloud, networks, cables, machine, self._lan, self._apis)

    def _shape(self, document: Document, thing: Thing) -> Shape:
        if isinstance(thing, Router):
            shape = router_shape(
                self.cloud, document.id, thing, self._hosts, self.failing, self._apis
            )
        else:
            wiring = self.plugin.links(self._site, document.id, thing)
            shape = network_shape(self._site, document.id, thing, wiring)
        return replace(shape, stamp=Stamp(document.epoch, document.revision, digest(shape.rules)))

    def _plan(self, document: Document, shape: Shape, existing: Collection[str]) -> Sequence[Step]:
        where, gone = place(self.cloud, document.id), set()
        observed = read(where, shape.settings) if where.namespace in existing else None
        if observed is not None and observed.stamp is not None:
            _check_age(document, observed.stamp.epoch, observed.stamp.revision)
        if isinstance(network := document.thing, Network):
            gone = {host_names.tap(id_) for id_ in (*network.gone, *(p.id for p in network.ports))}
            self._taps[document.id] = unknown_taps(shape, observed or Shape(), gone)
        return plan(shape, observed, gone=gone, waiting=self._missing(shape, existing))

    def _missing(self, shape: Shape, existing: Collection[str]) -> set[str]:
        """Return the names of the interfaces whose veth peer or parent is not available."""

        def is_missing(link: Link) -> bool:
            if link.lower is None or link.lower.namespace == host_names.HOST:
                return link.kind == "veth" and not (link.far and link.far.namespace in existing)
            id_ = host_names.parse_namespace(self.cloud, link.lower.namespace) or ""
            return all(one.tap != link.lower.name for one in self._plugged.get(id_, {}).values())

        return {name for name, link in shape.links.items() if is_missing(link)}

    def _wait_for(
        self, id_: str, shape: Shape, steps: Sequence[Step], existing: Collection[str]
    ) -> None:
        """Mark the networks and routers that need another pass once a veth peer exists."""
        self._waiting.discard(id_)
        if any(shape.links[n].far or shape.links[n].lower for n in self._missing(shape, existing)):
            self._waiting.add(id_)
        ends = (step.link.far for step in steps if isinstance(step, AddLink) and step.link.far)
        others = (host_names.parse_namespace(self.cloud, end.namespace) for end in ends)
        self._waiting.update(other for other in others if other in self.desired)

    def _offer(self, id_: str, ports: dict[str, Plugged]) -> None:
        """Set which of a network's ports are ready, so that their taps can be handed out."""
        for port in self._plugged.pop(id_, {}).keys() - ports.keys():
            self.ports.pop(port, None)
        if ports:
            self._plugged[id_] = ports
            self.ports.update(ports)

    def _remove(self, document: Document, existing: Collection[str]) -> None:
        """Delete the network or router that a tombstone names."""
        id_, where = document.id, place(self.cloud, document.id)
        if where.namespace not in existing and self._done.get(id_) == document.revision:
            return
        if where.namespace in existing and (stamp := read(where, {}).stamp):
            _check_age(document, stamp.epoch, stamp.revision)
        self._offer(id_, {})
        self._unchanged.forget(where.namespace)
        self._close_sockets(id_)
        self._waiting.discard(id_)
        for known in (self._taps, self._announced, self._in_force, self.servers):
            known.pop(id_, None)
        delete_namespace(where)
        self._done[id_] = document.revision

    def _announce(self, id_: str, namespace: str, shape: Shape, steps: Sequence[Step]) -> None:
        """Announce new addresses by ARP or NDP, now and again in the next pass.

        An interface that has just come up may drop what it sends in its first second.
        """
        new = [step for step in steps if isinstance(step, AddAddress)]
        addresses = [
            (step.name, link.mac, step.address.ip)
            for step in (*new, *self._announced.pop(id_, ()))
            if (link := shape.links.get(step.name)) and step.address in link.addresses
        ]
        if addresses:
            inside(namespace, partial(announce, addresses))
        if new:
            self._announced[id_] = new
            self.pending.add(id_)

    def _close_sockets(self, id_: str) -> None:
        for sock in self.sockets.pop(id_, ()):
            sock.close()

    def _unknown(self, existing: Collection[str]) -> Iterator[str]:
        """Yield the cloud's namespaces and taps that no document names."""
        for name in existing:
            id_ = host_names.parse_namespace(self.cloud, name)
            if id_ not in (None, host_names.SWITCH) and id_ not in self.desired:
                yield name
        for names in self._taps.values():
            yield from names


def with_forgotten(new: Network, old: Network) -> Network:
    """Return `new`, plus the guest ports of `old` that it neither lists nor marks as deleted.

    Control forgets ports when it is restored from a backup; a real deletion is always explicit.
    """
    listed = {port.id for port in new.ports} | set(new.gone)
    kept = tuple(one for one in guests(old) if one.id not in listed)
    groups = {id_ for port in kept for id_ in port.groups} - {group.id for group in new.groups}
    return replace(
        new,
        ports=new.ports + kept,
        groups=new.groups + tuple(group for group in old.groups if group.id in groups),
    )


def _check_age(document: Document, epoch: int, revision: int) -> None:
    Version(document.epoch, document.revision).check_replaces(Version(epoch, revision))
