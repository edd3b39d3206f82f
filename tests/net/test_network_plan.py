"""The planner against a model of the kernel: from any state to any other, and then no more."""

from collections.abc import Iterable
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from pathlib import Path

from hypothesis import given, settings
from hypothesis import strategies as st

from net.agent import plan
from net.agent.rules.table import Stamp
from net.agent.shape import Link, Server, Shape, Way

WAITING = ("link0",)
FOLDER = Path("/run/atoll/x")

addresses = st.builds(
    lambda last, length: IPv4Interface((f"10.0.{last // 200}.{last % 200 + 1}", length)),
    st.integers(0, 400),
    st.sampled_from((24, 32)),
)
links = st.builds(
    Link,
    kind=st.sampled_from(("bridge", "tap", "veth")),
    mtu=st.sampled_from((1450, 1500)),
    mac=st.sampled_from(("02:00:00:00:00:01", "02:00:00:00:00:02")),
    bridge=st.sampled_from(("", "lan")),
    addresses=st.frozensets(addresses, max_size=3),
    options=st.sampled_from(((), ("id", "1"), ("id", "2"))),
    peers=st.frozensets(addresses.map(lambda one: one.ip), max_size=2),
    rates_kbps=st.sampled_from(((), (100, 10))),
)
names = st.sampled_from([f"link{number}" for number in range(6)])
ways = st.builds(
    Way,
    st.sampled_from([IPv4Network((f"10.{number}.0.0", 16)) for number in range(3)]),
    st.sampled_from([IPv4Address(f"10.0.0.{number}") for number in (1, 2)]),
)
stamps = st.builds(Stamp, st.just(1), st.integers(1, 3), st.sampled_from(("a" * 16, "b" * 16)))
servers = st.builds(
    Server,
    st.just(FOLDER),
    st.sampled_from((("dnsmasq", "-a"), ("dnsmasq", "-b"))),
    st.dictionaries(st.just("hosts"), st.sampled_from(("", "one")), min_size=1),
)


def one_way_each(found: Iterable[Way]) -> frozenset[Way]:
    """Return routes as a kernel can have them: one to each range."""
    return frozenset({way.to: way for way in sorted(found, key=str)}.values())


shapes = st.builds(
    Shape,
    links=st.dictionaries(names, links, max_size=6),
    ways=st.frozensets(ways, max_size=3).map(one_way_each),
    settings=st.fixed_dictionaries({"ipv4/ip_forward": st.sampled_from("01")}),
    rules=st.just("rules"),
    stamp=stamps,
    servers=st.just(()) | st.tuples(servers),
)


class Kernel:
    """What steps do, in memory; it refuses what a kernel refuses."""

    def __init__(self, shape: Shape | None) -> None:
        self.is_made = shape is not None
        shape = shape or Shape()
        self.links, self.ways = dict(shape.links), set(shape.ways)
        self.settings, self.stamp, self.server = dict(shape.settings), shape.stamp, shape.servers

    def do(self, step: plan.Step) -> None:
        match step:
            case plan.CreateNamespace():
                assert not self.is_made
                self.is_made = True
            case plan.SetSysctl(path, value):
                self.settings[path] = value
            case plan.LoadRules(rules, stamp):
                assert rules or (self.stamp and self.stamp.digest == stamp.digest)
                self.stamp = stamp
            case plan.AddLink(name, link):
                assert name not in self.links
                assert self.stamp, "nothing is plugged in unfiltered"
                assert name not in WAITING
                self.links[name] = Link(kind=link.kind, mtu=0, options=link.options, is_up=False)
            case plan.ConfigureLink(name, link):
                tuned = {key: getattr(link, key) for key in ("mtu", "mac", "bridge", "is_up")}
                self.links[name] = replace(self.links[name], **tuned)
            case plan.SetFloodPeers(name, more, fewer):
                old = self.links[name]
                assert fewer <= old.peers
                self.links[name] = replace(old, peers=(old.peers | more) - fewer)
            case plan.SetQueues(name, link):
                self.links[name] = replace(self.links[name], rates_kbps=link.rates_kbps)
            case plan.DeleteLink(name):
                del self.links[name]
                self.ways.clear()  # they may all have led by it
            case plan.AddAddress(name, address) | plan.DeleteAddress(name, address):
                held = set(self.links[name].addresses)
                assert (address in held) == isinstance(step, plan.DeleteAddress)
                held ^= {address}
                self.links[name] = replace(self.links[name], addresses=frozenset(held))
            case plan.AddRoute(way):
                assert way.to not in {one.to for one in self.ways - {way}}
                self.ways.add(way)
            case plan.DeleteRoute(way):
                self.ways.remove(way)
            case plan.StartServer(server) | plan.ReloadServer(server):
                assert isinstance(step, plan.StartServer) or self.server
                self.server = (server,)
            case plan.StopServer(_):
                self.server = ()

    def shape(self) -> Shape:
        return Shape(
            links=self.links,
            ways=frozenset(self.ways),
            settings=self.settings,
            stamp=self.stamp,
            servers=self.server,
        )


@given(shapes, st.none() | shapes, st.sets(names))
@settings(max_examples=300, deadline=None)
def test_a_plan_leads_to_what_is_wanted(wanted: Shape, found: Shape | None, gone: set[str]) -> None:
    kernel = Kernel(found)
    for step in plan.plan(wanted, found, gone=gone, waiting=WAITING):
        kernel.do(step)
    made = kernel.shape()
    assert plan.plan(wanted, made, gone=gone, waiting=WAITING) == ()
    assert (made.ways, made.settings, made.stamp, made.servers) == (
        wanted.ways,
        wanted.settings,
        wanted.stamp,
        wanted.servers,
    )
    for name, link in wanted.links.items():
        assert name in WAITING or made.links[name] == link
    strangers = set(made.links) - set(wanted.links)
    assert strangers == set(plan.unknown_taps(wanted, found or Shape(), gone))
