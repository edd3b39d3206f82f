"""Reads and changes a project's VPC records, and makes Neutron follow them.

The two databases share no transaction, so the order of the writes makes a change crash-safe:

1. A creation or update stores its records, and then applies them (`Editor.commit`). If Neutron
   refuses, the old records are restored. After a crash, `repair` applies the new ones.
2. A deletion starts in Neutron, which knows whether the resource is in use, and removes the record
   last (`Editor.commit_anyway`). After a crash, `repair` creates the resource again.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TypeVar

from sqlalchemy import Connection, select

from atoll.failures import Failure
from atoll.log import get_logger
from atoll.sql.rehearsal import is_rehearsing, rehearsal
from atoll.sql.transaction import Caller
from compute.ec2 import records as facts
from compute.ec2.account import Account, Ec2
from compute.ec2.errors import Ec2Error
from compute.ec2.ids import SUBNET, VPC, ResourceType, not_found, type_of
from compute.ec2.model import short_ids
from compute.ec2.network.adoption import Legacy, adopt
from compute.ec2.network.plans import plan_router
from compute.ec2.network.records import Records, Subnet, Vpc, load, save
from compute.ec2.records import Fact
from compute.metadata.documents import ec2_id
from net.facade.values import Layout
from net.facade.vpcs import ProjectVpcs

T = TypeVar("T")
Topology = Records
_LEGACY = (Fact.CIDR, Fact.GATEWAY, Fact.VPC)

log = get_logger()


async def read_topology(account: Account) -> Records:
    """Return a project's records without `addresses`, after adopting what changed in Neutron."""
    stored = await account.ec2.database.read(
        partial(load, with_addresses=False), account.project_id
    )
    if adopt(stored, await account.networks.layout(), account.project_id, Legacy()) == stored:
        return stored
    async with editing(account) as editor:
        return replace(editor.records, addresses={})


async def find(account: Account, kind: ResourceType, records: Mapping[str, T], short_id: str) -> T:
    """Return the record with a short id; raises Ec2Error if the project has none."""
    record = records.get(await account.find(kind, short_id))
    if record is None:
        raise not_found(kind, short_id)
    return record


async def find_router(account: Account, records: Records, short_id: str) -> Vpc:
    """Return a VPC that EC2 can change; raises Ec2Error for a network without a router."""
    return require_router(await find(account, VPC, records.vpcs, short_id))


def require_router(vpc: Vpc) -> Vpc:
    """Return a VPC, or raise Ec2Error if it is a network without a router."""
    if not vpc.is_router:
        message = f"{vpc.id} is a network without a router, so change it through Neutron's API."
        raise Ec2Error("UnsupportedOperation", message)
    return vpc


@dataclass(kw_only=True)
class Editor:
    """Exclusive access to a project's records. Change `records`, and then commit them.

    Attributes:
        layout: Neutron's state when the editing began.
    """

    ec2: Ec2
    project_id: str
    networks: ProjectVpcs
    layout: Layout
    records: Records
    _stored: Records

    async def save(self) -> None:
        """Store changes that do not concern Neutron."""
        new = self.records.copy()
        if new != self._stored:
            await self.ec2.database.write(save, self.project_id, self._stored, new)
            self._stored = new

    async def commit(self, vpc_id: str) -> None:
        """Store and apply the changes to a VPC. If Neutron refuses them, nothing changes."""
        if is_rehearsing.get():  # a dry run ends at its first write, and Neutron has the quotas
            await self.apply(vpc_id)
        old = self._stored
        await self.save()
        try:
            await self.apply(vpc_id)
        except Failure:
            self.records = old.copy()
            await self.save()
            raise

    async def commit_anyway(self, vpc_id: str) -> None:
        """Store changes that cannot be undone, such as a deletion, and try to apply them."""
        await self.save()
        try:
            await self.apply(vpc_id)
        except Failure as failure:  # `repair` tries again
            log.warning("a VPC differs from its records", vpc=vpc_id, reason=str(failure))

    async def apply(self, vpc_id: str) -> list[str]:
        """Make Neutron follow a VPC's records, and return a description of each change."""
        vpc = self.records.vpcs[vpc_id]
        if vpc.is_deferred or not vpc.is_router:
            return []
        changes = await self.networks.apply(plan_router(self.records, vpc))
        if vpc.default_group_id:
            await self.networks.create_group(
                vpc.default_group_id,
                f"default-{ec2_id(VPC.prefix, vpc.id)}",
                "default VPC security group",
                is_default=True,
                has_ipv6=False,
            )
        return changes

    def use(self, account: Account, subnet: Subnet) -> None:
        """Have the next commit create a subnet and its VPC in Neutron, if they are deferred."""
        vpc = self.records.vpcs[subnet.vpc_id]
        if vpc.is_deferred:
            account.require("network:create_router")
        if subnet.is_deferred:
            account.require("network:create_network", "network:create_subnet")
            account.require("network:update_router")
        self.records.put(replace(vpc, is_deferred=False), replace(subnet, is_deferred=False))


@asynccontextmanager
async def editing_as(ec2: Ec2, caller: Caller, *, may_start: bool = True) -> AsyncIterator[Editor]:
    """Lock a project's records.

    Args:
        may_start: whether a project without records gets some. It may just have been deleted.
    """
    project_id, networks = caller.project_id, ProjectVpcs(ec2.net, caller)
    async with ec2.network_locks[project_id]:
        stored, layout = await ec2.database.read(load, project_id), await networks.layout()
        legacy = Legacy()
        if not stored.choices:
            legacy = await ec2.database.read(_read_legacy, project_id, layout)
        is_known = may_start or stored != Records()
        records = adopt(stored, layout, project_id, legacy) if is_known else stored
        if records != stored:
            with rehearsal(is_on=False):
                await ec2.database.write(_save_adopted, project_id, stored, records, legacy)
        yield Editor(
            ec2=ec2,
            project_id=project_id,
            networks=networks,
            layout=layout,
            records=records.copy(),
            _stored=records,
        )


def editing(account: Account) -> AbstractAsyncContextManager[Editor]:
    """Lock the records of a request's project."""
    return editing_as(account.ec2, account.caller)


async def provide(account: Account, subnet: Subnet) -> None:
    """Create a deferred subnet in Neutron."""
    if subnet.is_deferred:
        async with editing(account) as editor:
            if subnet.id not in editor.records.subnets:
                raise not_found(SUBNET, subnet.id)
            editor.use(account, editor.records.subnets[subnet.id])
            await editor.commit(subnet.vpc_id)


async def hide_names(account: Account, short_ids: Iterable[str], name: str | None) -> None:
    """Stop showing the Neutron names of VPCs and subnets as tags; with `name`, only that one."""
    ids = []
    for short_id in short_ids:
        with suppress(Ec2Error):  # DeleteTags ignores what does not exist
            if (kind := type_of(short_id)) in (VPC, SUBNET):
                ids.append(await account.find(kind, short_id))
    if not ids:
        return
    async with editing(account) as editor:
        for id_ in ids:
            record = editor.records.vpcs.get(id_) or editor.records.subnets.get(id_)
            if record and name in (None, record.name):
                editor.records.put(replace(record, shows_name=False))
        await editor.save()


def _read_legacy(connection: Connection, project_id: str, layout: Layout) -> Legacy:
    cidrs, gateways, groups = (facts.read_facts(connection, project_id, name) for name in _LEGACY)
    is_subnet = short_ids.c.resource_id.in_([subnet.id for subnet in layout.subnets])
    subnet_ids = set(connection.scalars(select(short_ids.c.resource_id).where(is_subnet)))
    return Legacy(cidrs=cidrs, gateways=gateways, groups=groups, subnet_ids=subnet_ids)


def _save_adopted(
    connection: Connection, project_id: str, old: Records, new: Records, legacy: Legacy
) -> None:
    save(connection, project_id, old, new)
    facts.forget(connection, (*legacy.cidrs, *legacy.gateways, *legacy.groups), *_LEGACY)
