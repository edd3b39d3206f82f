"""The resource types of a load balancer and its children, which share its project and revision."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial

from sqlalchemy import select

from atoll.failures import FormattedFailure
from atoll.ids import sorted_after
from atoll.json_types import Json
from atoll.quotas import check_quota
from net import model
from net.errors import BalancerForbidden, BalancerNotFound, BalancerQuota, TooMany
from net.model.rows import ResourceRow, ResourceT
from net.service.resource import ResourceType
from net.service.transaction import Transaction

QUOTAS: Mapping[str, int] = {"loadbalancer": 50} | dict.fromkeys(
    ("listener", "pool", "member", "healthmonitor", "l7policy", "l7rule"), -1
)
"""Default quotas per project, by table name; -1 means unlimited."""


@dataclass(frozen=True)
class Part(ResourceType[ResourceT]):
    """A load balancer or one type of its children. Every change resyncs the load balancer.

    Attributes:
        count_max: the maximum number in one load balancer.
    """

    count_max: int = 1000

    def missing(self, resource_id: str) -> FormattedFailure:
        """Return Octavia's 404 error for an id."""
        return BalancerNotFound(self.name, resource_id)

    def foreign_project(self) -> FormattedFailure:
        """Return Octavia's 403 error."""
        return BalancerForbidden()

    def get_visible(self, tx: Transaction, resource_id: str) -> ResourceT:
        """Return a resource of the caller's project. Unlike Neutron, Octavia gives others 403."""
        row = self.get(tx, resource_id)
        if not tx.owns(row):
            raise BalancerForbidden
        return row

    def create(self, tx: Transaction, body: Json) -> ResourceT:
        """Create a resource, within the project's quota."""
        count = partial(tx.count, self.table, project_id=body["project_id"])
        check_quota(tx.caller.quotas, self.table.name, count, lambda *_: BalancerQuota(self.name))
        _revise(tx, body)
        return super().create(
            tx, {**body, "id": body.get("id") or self.new_id(tx, body["project_id"])}
        )

    def new_id(self, tx: Transaction, project_id: str) -> str:
        """Return an id that keeps lists in the order of creation, whose time has whole seconds."""
        peers = select(self.table.c.id).filter_by(project_id=project_id, created_at=tx.now())
        last = tx.column(peers.order_by(self.table.c.id.desc()).limit(1))
        return sorted_after(tx.new_id(), "".join(last))

    def add(self, tx: Transaction, parent: ResourceRow, body: Json) -> ResourceT:
        """Create a child resource in the load balancer and project of its parent."""
        within = {"loadbalancer_id": balancer_id(parent)}
        if tx.count(self.table, **within) >= self.count_max:
            raise TooMany("load balancer", self.count_max, f"resources of type {self.name}")
        return self.create(tx, {**body, **within, "project_id": parent["project_id"]})

    def change(self, tx: Transaction, old: ResourceT, new: Json) -> ResourceT:
        """Update a resource and return the new row."""
        _revise(tx, old)
        return super().change(tx, old, new)

    def remove(self, tx: Transaction, row: ResourceT) -> None:
        """Delete a resource."""
        _revise(tx, row)
        self.delete(tx, row["id"])


BALANCERS = Part("Load Balancer", model.balancers)
LISTENERS = Part("Listener", model.listeners, count_max=200)
POOLS = Part("Pool", model.pools)
MEMBERS = Part("Member", model.members, count_max=5000)
MONITORS = Part("Health Monitor", model.monitors)
POLICIES = Part("L7Policy", model.l7policies)
RULES = Part("L7Rule", model.l7rules, count_max=5000)


def balancer_id(row: Mapping[str, object]) -> str:
    """Return the id of a child's load balancer, or a load balancer's own id."""
    return str(row.get("loadbalancer_id") or row["id"])


def _revise(tx: Transaction, row: Mapping[str, object]) -> None:
    id_, table = balancer_id(row), model.balancers
    if tx.count(table, id=id_, wanted_revision=tx.next_revision()) == 0:
        tx.revise(table, table.c.id == id_, wanted_revision=tx.next_revision())
    tx.touch("balancer", id_)
