"""Least connections for UDP pools.

The kernel cannot compare the members' numbers of flows. So the agent counts the flows, and gives
the kernel the order in which the next clients go to the members. Where it does not, new clients
are spread by weight.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from heapq import heapify, heapreplace

from net.agent.kernel.connections import list_connections
from net.agent.kernel.nftables import RulesError, amend_rules
from net.agent.netns import inside
from net.agent.rules.balancers import order_commands, serving
from net.agent.shape import place
from net.protocol.load_balancers import Listener, Member, Pool
from net.protocol.networks import UDP, Router
from net.protocol.values import Address

TURNS = 512
"""The length of an order. If more clients arrive between two counts, it repeats."""
FLOWS_MAX = 4096
"""A router with more tracked connections is not counted, because that would stall the agent."""
FLOWS_PER_S = 200
"""Limits the agent's time for counting: many flows are counted less often."""

Counts = Mapping[tuple[Address, int | None], int]
"""The numbers of flows, by member address and port."""


class LeastConnections:
    """Keeps the orders of a host's UDP pools current."""

    def __init__(self, cloud: str) -> None:
        self._cloud = cloud
        self._ordered: set[str] = set()  # routers whose orders are based on some flows
        self._count_at_s = 0.0

    def poll(self, routers: Mapping[str, Router], failing: Collection[str], now_s: float) -> None:
        """Count the flows and update the orders, if that is due. It blocks."""
        if now_s < self._count_at_s:
            return
        self._count_at_s = now_s
        self._ordered &= routers.keys()
        for id_, router in routers.items():
            if pools := list(_pools(router, failing)):
                # The namespace or the members have just changed; the next poll will fit again.
                with suppress(OSError, RulesError):
                    self._update(id_, pools)

    def _update(self, router: str, pools: Sequence[tuple[Listener, Sequence[Member]]]) -> None:
        where = place(self._cloud, router)
        flows = inside(where.namespace, partial(list_connections, FLOWS_MAX))
        self._count_at_s += len(flows) / FLOWS_PER_S
        translated = (one.translated for one in flows if one.protocol == UDP)
        counts = Counter((one.target, one.number) for one in translated if one)
        if counts or router in self._ordered:
            commands = (order_commands(one, order(members, counts)) for one, members in pools)
            inside(where.namespace, partial(amend_rules, "\n".join(commands), where))
        (self._ordered.add if counts else self._ordered.discard)(router)


def order(members: Sequence[Member], counts: Counts) -> list[Member]:
    """Return where the next clients go: each to the member with the fewest flows for its weight."""
    flows = [counts.get((one.address, one.port), 0) for one in members]
    loads = [((flows[index] + 1) / one.weight, index) for index, one in enumerate(members)]
    heapify(loads)
    result = []
    for _ in range(max(TURNS, len(members))):
        index = loads[0][1]
        result.append(members[index])
        flows[index] += 1
        heapreplace(loads, ((flows[index] + 1) / members[index].weight, index))
    return result


def _pools(router: Router, failing: Collection[str]) -> Iterator[tuple[Listener, list[Member]]]:
    for balancer in router.balancers:
        for listener in balancer.udp_listeners:
            pool = balancer.pool_of(listener)
            if _counts_flows(pool) and (members := serving(pool, failing)):
                yield listener, members


def _counts_flows(pool: Pool) -> bool:
    return pool.algorithm == "LEAST_CONNECTIONS" and pool.persistence != "SOURCE_IP"
