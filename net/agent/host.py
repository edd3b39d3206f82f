"""Makes a host's kernel agree with what control wants; the kernel alone remembers what was done.

All of this blocks, and one thread at a time does it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from atoll.agent.revisions import Version
from atoll.log import get_logger
from net.agent.connection_filter import Judge, as_judged, keeps, narrows
from net.agent.firewalls import Firewalls
from net.agent.kernel.apply import carry_out, demolish
from net.agent.kernel.connections import cut
from net.agent.kernel.neighbours import announce
from net.agent.kernel.nftables import RulesError, loaded_stamp
from net.agent.kernel.state import Unchanged, read
from net.agent.metadata_sockets import Doors, open_doors
from net.agent.netns import inside, namespaces
from net.agent.plan import Give, Plug, ServerStep, Step, Tune, plan, unknown_taps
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
from net.protocol.values import Address
from net.settings import NetSettings

UPLINKS, PLUGIN = "host", "plugin"
"""Stand for the host's own interfaces and for its plug-in where problems are told by id."""
INTERFACES = Path("/sys/class/net")

log = get_logger()


class Host:
    """The networks and routers of one cloud on this host.

    Attributes:
        wanted: the latest documents, by id.
        ports: guests' ports that are ready, by id.
        doors: sockets by which guests ask for metadata and names, by network.
        servers: folders of the daemons that were started, by network, router or `PLUGIN`.
        unsettled: ids of what is to be settled once more, soon.
        failing: ids of members of load balancers that are down.
    """

    def __init__(
        self, cloud: str, settings: NetSettings | None = None, address: Address | None = None
    ) -> None:
        """Know nothing yet.

        Args:
            cloud: its id.
            address: where its tunnels end.

        Raises:
            RefusedError: the plug-in is not installed.
        """
        self.cloud = cloud
        self._site = Site(cloud, settings or NetSettings(), address)
        self.plugin = load_plugin(self._site.settings.plugin)
        self.wanted: dict[str, Document] = {}
        self.ports: dict[str, Plugged] = {}
        self.doors: dict[str, Doors] = {}
        self.servers: dict[str, list[Path]] = {}
        self.unsettled: set[str] = set()
        self.failing: set[str] = set()
        self._hosts: set[Address] = set()  # all addresses of this one, and those of its peers
        self._in_force: dict[str, Thing] = {}  # what the open connections were judged by
        self._done: dict[str, int] = {}
        self._problems: dict[str, dict[str, str]] = {}  # by document, then by what failed
        self._news: dict[str, list[Give]] = {}  # addresses that were announced once
        self._taps: dict[str, list[str]] = {}  # that nobody told us of, by network
        self._plugged: dict[str, dict[str, Plugged]] = {}  # `ports`, by network
        self._waiting: set[str] = set()  # ids with an interface whose other end is new or missing
        self._unchanged = Unchanged(NETWORK_SETTINGS)
        self._firewalls = Firewalls(cloud)
        self._stamp: Stamp | None = None  # that the host's own rules should have

    def take(self, document: Document) -> None:
        """Note what is wanted of a network or router.

        Raises:
            ValueError: it is another cloud's, or older than what we know.
        """
        if document.cloud != self.cloud:
            raise ValueError(f"this is the agent of cloud {self.cloud}, not of {document.cloud}")
        old = self.wanted.get(document.id)
        if old is not None:
            _check_age(document, old.epoch, old.revision)
            if isinstance(old.thing, Network) and isinstance(document.thing, Network):
                document = replace(document, thing=with_forgotten(document.thing, old.thing))
        self.wanted[document.id] = document
        self._unchanged.forget(host_names.namespace(self.cloud, document.id))

    def settle(self, ids: Collection[str] | None = None) -> Report:
        """Make the kernel agree, and tell how things stand.

        Args:
            ids: networks and routers to look at; all by default.
        """
        due = set(self.wanted) if ids is None else self.wanted.keys() & {*ids, *self._waiting}
        before = {id_: self._problems.pop(id_, None) for id_ in (*due, UPLINKS, PLUGIN)}
        self.unsettled -= before.keys()
        there = self._settle_namespaces(due)  # all come first, as cables lead from one to another
        networks = self.networks()
        with self._blaming(UPLINKS):
            self._settle_host(networks, there, is_check=ids is None)
        if ids is None:
            due = {id_ for id_ in due if before[id_] or before[PLUGIN] or not self._is_intact(id_)}
        self._settle_some(due, networks, there)
        if self._waiting:
            self._settle_some(self.wanted.keys() & self._waiting, networks, there)
        for id_, old in before.items():
            if (new := self._problems.get(id_)) and new != old:  # else it waits for the next check
                log.error(
                    "a network is not as it should be", id=id_, reason="; ".join(new.values())
                )
                self.unsettled.add(id_)
        problems = {id_: why for found in self._problems.values() for id_, why in found.items()}
        return Report(dict(self._done), problems, sorted(self._unknown(there)))

    def networks(self) -> dict[str, Network]:
        """Return the networks that are wanted here, by id."""
        return {i: one.thing for i, one in self.wanted.items() if isinstance(one.thing, Network)}

    def drift(self) -> dict[str, Sequence[Step]]:
        """Return what `settle` would do now, by id; change nothing."""
        there, machine = namespaces(), read(host_place(self.cloud), SETTINGS)
        shape, _ = self._host_shape(self.networks(), machine)
        found: dict[str, Sequence[Step]] = {UPLINKS: plan(shape, our_part(machine, shape))}
        for id_, document in self.wanted.items():
            if document.thing is not None:
                with suppress(ValueError):  # it is among the problems
                    found[id_] = self._plan(document, self._shape(document, document.thing), there)
        return {id_: steps for id_, steps in found.items() if steps}

    def has_own_rules(self) -> bool:
        """Return whether the rules in the host's own namespace are still as they were loaded."""
        return loaded_stamp(host_place(self.cloud)) == self._stamp

    def close(self) -> None:
        """Let go of all sockets; the networks stay."""
        self._unchanged.clear()
        for id_ in tuple(self.doors):
            self._close_doors(id_)

    @contextmanager
    def _blaming(self, id_: str, part: str = "") -> Iterator[None]:
        """Note why something, or a part of it, is not as it should be, and go on with the rest."""
        try:
            yield
        except (OSError, RulesError, ValueError) as error:
            self._problems.setdefault(id_, {})[part or id_] = str(error)[:1000]

    def _is_intact(self, id_: str) -> bool:
        """Return whether nothing has happened to a network since it was last found in order."""
        with suppress(OSError):  # its namespace has just gone
            is_unchanged = host_names.namespace(self.cloud, id_) in self._unchanged
            return is_unchanged and all(map(server_pid, self.servers.get(id_, ())))
        return False

    def _settle_namespaces(self, ids: Iterable[str]) -> Collection[str]:
        """Make and remove namespaces; return all that there are."""
        there, bare = namespaces(), plan(Shape(settings=STATIC), None)
        for id_ in (*ids, *([host_names.SWITCH] if self.plugin.has_namespace else [])):
            where, document = place(self.cloud, id_), self.wanted.get(id_)
            with self._blaming(id_ if document else PLUGIN):
                if document is not None and document.thing is None:
                    self._remove(document, there)
                elif where.namespace not in there:
                    demolish(where)  # servers may live on in one that somebody has removed
                    self._close_doors(id_)
                    self._unchanged.forget(where.namespace)
                    carry_out(where, bare)
        return namespaces()

    def _settle_some(
        self, ids: set[str], networks: dict[str, Network], there: Collection[str]
    ) -> None:
        """Settle networks, then routers: these tell their neighbours of themselves."""
        made = {}
        for id_ in sorted(ids & networks.keys()):
            self._problems.pop(id_, None)
            with self._blaming(id_):
                made[id_] = self._settle_network(self.wanted[id_], networks[id_], there)
                check_guarantees(self._site, networks[id_])
        with self._blaming(PLUGIN):
            self.servers[PLUGIN] = []
            self.plugin.connect(self._site, networks)
            daemons = find_servers(place(self.cloud, host_names.SWITCH).folder)
            self.servers[PLUGIN] = [server.folder for server in daemons]
            for id_, ports in made.items():
                self._offer(id_, ports)
                self._done[id_] = self.wanted[id_].revision
        for id_ in sorted(ids):
            if isinstance(router := self.wanted[id_].thing, Router):
                self._problems.pop(id_, None)
                with self._blaming(id_):
                    self._settle_router(self.wanted[id_], router, there)

    def _settle_network(
        self, document: Document, network: Network, there: Collection[str]
    ) -> dict[str, Plugged]:
        """Make a network's namespace as it is wanted; return the ports that have a tap."""
        id_, where = document.id, place(self.cloud, document.id)
        shape = self._shape(document, network)
        self._unchanged.mark(where.namespace)  # our own steps count as changes, and are checked
        steps = self._plan(document, shape, there)
        self._wait_for(id_, shape, steps, there)
        self.servers[id_] = []
        subports = {host_names.tap(port.id): port.id for port in guests(network) if port.parent}
        parts: dict[str, list[Step]] = {}
        for step in steps:
            part = subports.get(step.name, id_) if isinstance(step, Plug | Tune) else id_
            parts.setdefault(part, []).append(step)
        carry_out(where, parts.pop(id_, ()))
        for part, own in parts.items():  # a kernel without VLANs fails these, and no neighbour
            with self._blaming(id_, part):
                carry_out(where, own)
        self.servers[id_] = [server.folder for server in shape.servers]
        old = self._in_force.get(id_)
        if old is not network and (not isinstance(old, Network) or narrows(old, network)):
            inside(where.namespace, partial(cut, Judge(network).lets))
        self._in_force[id_] = network
        if not shape.servers:
            self._close_doors(id_)
        elif id_ not in self.doors:
            self.doors[id_] = inside(where.namespace, open_doors)
        return {
            port.id: Plugged(where.namespace, host_names.tap(port.id), port.mac, network.mtu)
            for port in guests(network)
            if port.parent is None
        }

    def _settle_router(self, document: Document, router: Router, there: Collection[str]) -> None:
        """Make a router's namespace as it is wanted; a balancer that fails does so alone."""
        id_, where = document.id, place(self.cloud, document.id)
        shape = self._shape(document, router)
        steps = self._plan(document, shape, there)
        self._wait_for(id_, shape, steps, there)
        self.servers[id_] = []
        carry_out(where, [step for step in steps if not isinstance(step, ServerStep)])
        self._announce(id_, where.namespace, shape, steps)
        owners = {balancer_folder(where.folder, one.id): one.id for one in router.balancers}
        for step in steps:
            if isinstance(step, ServerStep):
                with self._blaming(id_, owners.get(step.server.folder, id_)):
                    carry_out(where, [step])
        failed = self._problems.get(id_, {})
        folders = (server.folder for server in shape.servers)
        self.servers[id_] = [one for one in folders if owners.get(one, id_) not in failed]
        if self._in_force.get(id_) != (judged := as_judged(router, self.failing)):
            inside(where.namespace, partial(cut, partial(keeps, judged)))
        self._in_force[id_], self._done[id_] = judged, document.revision

    def _settle_host(
        self, networks: dict[str, Network], there: Collection[str], *, is_check: bool
    ) -> None:
        """Look at the host's own namespace, and make what is ours there as it is wanted."""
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
        steps = plan(shape, our_part(machine, shape), waiting=self._missing(shape, there))
        self._wait_for(UPLINKS, shape, steps, there)
        carry_out(where, steps)
        self._announce(UPLINKS, where.namespace, shape, steps)
        if steps or (is_check and shape.links):
            self._firewalls.admit([name for name, link in shape.links.items() if link.addresses])
        if problems:
            raise ValueError("; ".join(problems))

    def _host_shape(self, networks: dict[str, Network], machine: Shape) -> tuple[Shape, list[str]]:
        cables: dict[str, Link] = {}
        for id_, network in networks.items():
            with suppress(ValueError):  # the network is blamed for it
                cables |= self.plugin.host_links(self._site, id_, network)
        return host_shape(self.cloud, networks, cables, machine)

    def _shape(self, document: Document, thing: Thing) -> Shape:
        if isinstance(thing, Router):
            shape = router_shape(self.cloud, document.id, thing, self._hosts, self.failing)
        else:
            wiring = self.plugin.links(self._site, document.id, thing)
            shape = network_shape(self._site, document.id, thing, wiring)
        return replace(shape, stamp=Stamp(document.epoch, document.revision, digest(shape.rules)))

    def _plan(self, document: Document, shape: Shape, there: Collection[str]) -> Sequence[Step]:
        where, gone = place(self.cloud, document.id), set()
        found = read(where, shape.settings) if where.namespace in there else None
        if found is not None and found.stamp is not None:
            _check_age(document, found.stamp.epoch, found.stamp.revision)
        if isinstance(network := document.thing, Network):
            gone = {host_names.tap(id_) for id_ in (*network.gone, *(p.id for p in network.ports))}
            self._taps[document.id] = unknown_taps(shape, found or Shape(), gone)
        return plan(shape, found, gone=gone, waiting=self._missing(shape, there))

    def _missing(self, shape: Shape, there: Collection[str]) -> set[str]:
        """Return the interfaces that cannot be made from this side, or not yet."""

        def is_missing(link: Link) -> bool:
            if link.lower is None or link.lower.namespace == host_names.HOST:
                return link.kind == "veth" and not (link.far and link.far.namespace in there)
            id_ = host_names.parse_namespace(self.cloud, link.lower.namespace) or ""
            return all(one.tap != link.lower.name for one in self._plugged.get(id_, {}).values())

        return {name for name, link in shape.links.items() if is_missing(link)}

    def _wait_for(
        self, id_: str, shape: Shape, steps: Sequence[Step], there: Collection[str]
    ) -> None:
        """Note what has to be looked at again once another namespace is settled."""
        self._waiting.discard(id_)
        if any(shape.links[n].far or shape.links[n].lower for n in self._missing(shape, there)):
            self._waiting.add(id_)
        ends = (step.link.far for step in steps if isinstance(step, Plug) and step.link.far)
        others = (host_names.parse_namespace(self.cloud, end.namespace) for end in ends)
        self._waiting.update(other for other in others if other in self.wanted)

    def _offer(self, id_: str, ports: dict[str, Plugged]) -> None:
        """Have these be the ports of a network that may be handed out."""
        for port in self._plugged.pop(id_, {}).keys() - ports.keys():
            self.ports.pop(port, None)
        if ports:
            self._plugged[id_] = ports
            self.ports.update(ports)

    def _remove(self, document: Document, there: Collection[str]) -> None:
        """Remove what a tombstone stands for."""
        id_, where = document.id, place(self.cloud, document.id)
        if where.namespace not in there and self._done.get(id_) == document.revision:
            return
        if where.namespace in there and (stamp := read(where, {}).stamp):
            _check_age(document, stamp.epoch, stamp.revision)
        self._offer(id_, {})
        self._unchanged.forget(where.namespace)
        self._close_doors(id_)
        self._waiting.discard(id_)
        for known in (self._taps, self._news, self._in_force, self.servers):
            known.pop(id_, None)
        demolish(where)
        self._done[id_] = document.revision

    def _announce(self, id_: str, namespace: str, shape: Shape, steps: Sequence[Step]) -> None:
        """Tell neighbours of new addresses, now and once more at the next look.

        An interface that has just come up may lose what it sends in its first second.
        """
        new = [step for step in steps if isinstance(step, Give)]
        addresses = [
            (give.name, link.mac, give.address.ip)
            for give in (*new, *self._news.pop(id_, ()))
            if (link := shape.links.get(give.name)) and give.address in link.addresses
        ]
        if addresses:
            inside(namespace, partial(announce, addresses))
        if new:
            self._news[id_] = new
            self.unsettled.add(id_)

    def _close_doors(self, id_: str) -> None:
        for sock in self.doors.pop(id_, ()):
            sock.close()

    def _unknown(self, there: Collection[str]) -> Iterator[str]:
        """Yield what is this cloud's by its name, though control never told us of it."""
        for name in there:
            id_ = host_names.parse_namespace(self.cloud, name)
            if id_ not in (None, host_names.SWITCH) and id_ not in self.wanted:
                yield name
        for names in self._taps.values():
            yield from names


def with_forgotten(new: Network, old: Network) -> Network:
    """Return a network with the guests that control has forgotten, as they were.

    Control forgets when it is restored from a copy; it never deletes a port without saying so.
    """
    told = {port.id for port in new.ports} | set(new.gone)
    kept = tuple(one for one in guests(old) if one.id not in told)
    groups = {id_ for port in kept for id_ in port.groups} - {group.id for group in new.groups}
    return replace(
        new,
        ports=new.ports + kept,
        groups=new.groups + tuple(group for group in old.groups if group.id in groups),
    )


def _check_age(document: Document, epoch: int, revision: int) -> None:
    Version(document.epoch, document.revision).check_replaces(Version(epoch, revision))
