"""The verdict of "Can A reach B?" equals what a real packet does, and its remedy lets that pass."""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack

import pytest

from net.agent.netns import make_namespace, remove_namespace
from net.declaration import purge
from tests.net.lab import ip
from tests.net.neutron import Neutron
from tests.net.seeded_networks import CASES, FAR, KINDS, PATIENCE_S, Site
from tests.net.test_wire_cloud import cloud  # noqa: F401 - networks with a real agent

pytestmark = [pytest.mark.slow, pytest.mark.sandbox]

PUBLIC = "203.0.113.0/24"
"""The outside has a route to the floating IPs here. Verdicts assume that only of a public range."""
FEW = [
    CASES.index(one)
    for one in (
        ("hairpin", "ingress_rule"),
        ("chain", "no_way_back"),
        ("lan", "silent"),
        ("inbound", "silent"),
    )
]
ALL = [
    pytest.param(range(first, first + 25), marks=pytest.mark.long) for first in range(0, 200, 25)
]


@pytest.fixture(scope="module", autouse=True)
def _far() -> Iterator[None]:
    make_namespace("far")
    ip("", "link add far up type veth peer name eth0 netns far", "address add 192.0.2.1/24 dev far")
    ip(
        "far",
        "link set eth0 up",
        f"address add {FAR}/24 dev eth0",
        "route add default via 192.0.2.1",
    )
    yield
    remove_namespace("far")


@pytest.mark.long
@pytest.mark.parametrize("seeds", [FEW, *ALL], ids=str)
async def test_verdicts_and_remedies_are_true(cloud: Neutron, seeds: Iterable[int]) -> None:  # noqa: F811
    outside, wrong = await cloud.outside(PUBLIC), []
    for seed in seeds:
        site = Site(cloud, outside, seed)
        with ExitStack() as stack:
            await site.build(stack)
            if complaint := await judge(site):
                wrong.append(f"seed {seed}, {site.shape}, {site.fault}: {complaint}")
        await purge(cloud.net, site.user.name)
    assert not wrong, "\n".join(wrong)


async def judge(site: Site) -> str:
    """Return where verdict and packet disagree."""
    verdict = await site.verdict()
    if verdict["reachable"] or verdict["obstacle"]["kind"] != KINDS.get(site.fault, site.fault):
        return f"the fault is not named: {verdict['summary']}"
    if await site.is_answered(within_s=0.5):
        return f"the packet passes, though: {verdict['summary']}"
    if request := verdict["remedy"]["request"]:
        answer = await site.user.ask(
            request["method"], request["path"].removeprefix("/v2.0/"), request["body"]
        )
        assert answer.status < 300, answer
    else:
        site.configure("b")
    if not await site.is_answered(within_s=PATIENCE_S):
        return f"this does not help: {verdict['remedy']}"
    verdict = await site.verdict()
    return "" if verdict["reachable"] else f"the mended packet passes, though: {verdict['summary']}"
