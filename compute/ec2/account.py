"""Somebody who asks in a project, which EC2 calls an account, and the services as they see them.

Nobody is an administrator here: everybody sees and changes what belongs to their project.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, Concatenate, ParamSpec, TypeVar
from uuid import UUID

from sqlalchemy import Connection

from atoll.object_store import ObjectStore
from atoll.reconciler import Duties
from atoll.sql import Database
from atoll.sql.transaction import Caller
from atoll.world import World
from compute.ec2 import records
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import Listed, TagSpecification
from compute.ec2.ids import Id, Kind, ShortIds
from compute.ec2.listing import Listing, Shown, narrow, page, pick
from compute.ec2.records import Fact
from compute.facade import Compute
from compute.service.transaction import Transaction as ComputeWork
from image.facade import Images
from net.facade import Net
from net.service.transaction import Transaction as NetWork
from storage.auth.account_ids import account_id
from volume.facade import Volumes
from volume.service.transaction import Transaction as VolumeWork

P = ParamSpec("P")
T = TypeVar("T")
NAME = "Name"
"""The tag that people know a resource by."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ec2:
    """The services behind EC2's API, and its own tables.

    Attributes:
        ids: the short ids.
        compute: servers, their sizes and keys.
        images: what servers are made of.
        volumes: volumes and snapshots.
        net: networks, addresses and security groups.
        region: the cloud's name as a region.
        url: of this API.
        store: the buckets of projects.
        duties: copies images in the background.
        world: clock, random numbers and threads.
    """

    database: Database
    ids: ShortIds
    compute: Compute
    images: Images
    volumes: Volumes
    net: Net
    region: str
    url: str
    store: ObjectStore
    duties: Duties
    world: World


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """A project in which somebody asks.

    Attributes:
        ec2: the services.
        user_id: who asks.
        require: checks permissions of the native services; see `Call.require`.
    """

    ec2: Ec2
    user_id: str
    project_id: str
    request_id: str
    require: Callable[..., None]

    @property
    def id(self) -> str:
        """The twelve digits by which EC2 knows the project."""
        return account_id(self.project_id)

    @property
    def asker(self) -> Caller:
        """The caller of the image service."""
        return Caller(project_id=self.project_id)

    def uuid_for(self, client_token: str) -> str:
        """Return the UUID of the resource that a client token stands for; empty without a token.

        So whoever repeats a request with its token gets the same resource.
        """
        if not client_token:
            return ""
        digest = sha256(f"{self.project_id}/{client_token}".encode()).digest()
        return str(UUID(bytes=digest[:16], version=4))

    def in_compute(self, quotas: Mapping[str, int] | None = None) -> Caller:
        """Return the caller of transactions. It is never an administrator."""
        return Caller(
            user_id=self.user_id,
            project_id=self.project_id,
            quotas=quotas or {},
            request_id=self.request_id,
        )

    async def read_compute(
        self,
        function: Callable[Concatenate[ComputeWork, P], T],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Return what a function finds in the compute service."""
        return await self.ec2.compute.read(self.in_compute(), function, *args, **kwargs)

    async def write_compute(
        self,
        function: Callable[Concatenate[ComputeWork, P], T],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Commit what a function does in the compute service, within the project's quotas."""
        caller = self.in_compute(await self.ec2.compute.quotas(self.project_id))
        return await self.ec2.compute.write(caller, function, *args, **kwargs)

    async def read_net(
        self, function: Callable[Concatenate[NetWork, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Return what a function finds in the network service."""
        caller = self.in_compute()
        return await self.ec2.net.read(caller, function, *args, **kwargs)

    async def write_net(
        self, function: Callable[Concatenate[NetWork, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Commit what a function does in the network service, within the project's quotas."""
        quotas = await self.ec2.net.identity.quotas("network", self.project_id)
        caller = self.in_compute(quotas)
        return await self.ec2.net.write(caller, function, *args, **kwargs)

    async def read_volumes(
        self, function: Callable[Concatenate[VolumeWork, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Return what a function finds in the volume service."""
        return await self.ec2.volumes.read(self.in_compute(), function, *args, **kwargs)

    async def write_volumes(
        self, function: Callable[Concatenate[VolumeWork, P], T], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Commit what a function does in the volume service, within the project's quotas."""
        caller = self.in_compute(await self.ec2.volumes.quotas(self.project_id))
        return await self.ec2.volumes.write(caller, function, *args, **kwargs)

    async def find(self, kind: Kind, short_id: str) -> str:
        """Return the UUID of a resource.

        Raises:
            Refusal: nothing has this id.
        """
        return await self.ec2.ids.find(kind, short_id)

    async def find_all(self, kind: Kind, short_ids: Iterable[str]) -> list[str]:
        """Return the UUIDs of some resources; raises as `find` does."""
        return [await self.find(kind, one) for one in dict.fromkeys(short_ids)]

    async def facts(self, name: Fact) -> Mapping[str, str]:
        """Return a fact of all resources of the project that have it."""
        return await self.ec2.database.read(records.read_facts, self.project_id, name)

    async def facts_of(self, resource_ids: Iterable[str], name: Fact) -> Mapping[str, str]:
        """Return a fact of those of some resources that have it."""
        wanted = sorted(set(resource_ids))
        return await self.ec2.database.read(records.facts_of, wanted, name)

    async def note(self, name: Fact, values: Mapping[str, str]) -> None:
        """Keep a fact of some resources."""
        if values:
            await self.ec2.database.write(records.note, self.project_id, name, values)

    async def select(
        self, shown: Sequence[Shown], names: Sequence[str], asked: Listed, listing: Listing
    ) -> tuple[list[Shown], str | None]:
        """Return the page of a listing that a request asks for, and the token of the next page.

        Args:
            shown: all resources that the caller sees.
            names: those that the request names; none for all.
            asked: the request.
            listing: what can be asked of such resources.

        Raises:
            Refusal: a named resource does not exist, or there is no such filter.
        """
        settled: list[Shown] = await self.ec2.ids.settle(shown)
        if listing.has_tags:
            settled = await self.with_tags(settled, listing.id)
        found = narrow(pick(settled, names, listing), asked.filter, listing)
        return page(found, asked, listing)

    async def with_tags(self, settled: Sequence[Shown], id_name: str) -> list[Shown]:
        """Return resources with their tags. Without a tag Name, their service's name is shown."""
        tags = await self.ec2.database.read(records.read_tags, self.project_id)
        return [
            {**one, "tagSet": tag_set({**one.get("tagSet", {}), **tags.get(one[id_name], {})})}
            for one in settled
        ]

    async def tag(self, kind: Kind, uuids: Sequence[str], tags: Mapping[str, str]) -> None:
        """Give new resources the tags that the request has for them."""
        if tags and uuids:
            short_ids = await self.ec2.ids.settle([Id(kind, one) for one in uuids])
            await self.ec2.database.write(records.set_tags, self.project_id, short_ids, tags)

    async def forget(self, short_id: str, resource_id: str = "", *names: Fact) -> None:
        """Forget the tags of a resource that is gone, and some facts."""

        def run(connection: Connection) -> None:
            records.remove_tags(connection, self.project_id, [short_id])
            records.forget(connection, [resource_id], *names)

        await self.ec2.database.write(run)


def named(name: str | None) -> Mapping[str, str]:
    """Return the tags of a resource that its service has a name for."""
    return {NAME: name} if name else {}


def tags_for(
    kind: Kind, specifications: Sequence[TagSpecification], *others: Kind
) -> dict[str, str]:
    """Return the tags that a request has for new resources of a kind.

    Args:
        specifications: from the request.
        others: kinds that the request may also tag.

    Raises:
        Refusal: it has tags for what it does not create.
    """
    found: dict[str, str] = {}
    for one in specifications:
        if one.resource_type not in (kind.name, *(other.name for other in others)):
            told = (
                f"'{one.resource_type}' is not a valid taggable resource type for this operation."
            )
            raise Ec2Error("InvalidParameterValue", told)
        if one.resource_type == kind.name:
            found |= {tag.key: tag.value for tag in one.tag}
    return found


def tag_set(tags: Mapping[str, str]) -> list[Any]:
    """Return tags as EC2 shows them."""
    return [{"key": key, "value": tags[key]} for key in sorted(tags)]
