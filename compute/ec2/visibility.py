"""Tells whether a caller sees a resource, whatever its kind."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from types import MappingProxyType
from typing import Final

from atoll.listing import ALL
from compute.ec2.account import Account
from compute.ec2.gateways import gateways_of
from compute.ec2.ids import (
    ADDRESS,
    GATEWAY,
    GROUP,
    IMAGE,
    INSTANCE,
    INTERFACE,
    KEY_PAIR,
    ROUTE_TABLE,
    RULE,
    SNAPSHOT,
    SUBNET,
    VOLUME,
    VPC,
    Kind,
    kind_of,
    missing,
)
from compute.ec2.topology import topology
from compute.service import key_pairs, servers
from image import service
from net.service.floating_ips import FLOATING_IPS
from net.service.groups import GROUPS, RULES
from net.service.ports import PORTS
from net.service.subnets import SUBNETS
from volume.service import snapshots, volumes

Look = Callable[[Account, str], Awaitable[object]]
"""Raises a NotFoundError, or returns nothing, if the caller sees no resource of this UUID."""


async def _image(account: Account, image_id: str) -> object:
    return await account.ec2.images.database.read(service.get, account.asker, image_id)


async def _vpc(account: Account, vpc_id: str) -> object:
    return (await topology(account)).vpcs.get(vpc_id)


async def _gateway(account: Account, gateway_id: str) -> object:
    return gateway_id in await gateways_of(account, await topology(account))


async def _key_pair(account: Account, key_id: str) -> object:
    rows = await account.read_compute(key_pairs.list_keys, account.user_id, ALL)
    return any(row["id"] == key_id for row in rows)


_LOOKS: Final[Mapping[Kind, Look]] = MappingProxyType(
    {
        INSTANCE: lambda account, id_: account.read_compute(servers.find, id_),
        IMAGE: _image,
        VOLUME: lambda account, id_: account.read_volumes(volumes.get, id_),
        SNAPSHOT: lambda account, id_: account.read_volumes(snapshots.get, id_),
        KEY_PAIR: _key_pair,
        GROUP: lambda account, id_: account.read_net(GROUPS.get_visible, id_),
        RULE: lambda account, id_: account.read_net(RULES.get_visible, id_),
        ADDRESS: lambda account, id_: account.read_net(FLOATING_IPS.get_visible, id_),
        SUBNET: lambda account, id_: account.read_net(SUBNETS.get_visible, id_),
        INTERFACE: lambda account, id_: account.read_net(PORTS.get_visible, id_),
        VPC: _vpc,
        ROUTE_TABLE: _vpc,
        GATEWAY: _gateway,
    }
)


async def check_seen(account: Account, short_id: str) -> None:
    """Check that the caller sees a resource.

    Raises:
        Failure: they do not.
    """
    kind = kind_of(short_id)
    look = _LOOKS.get(kind)
    if look is None or not await look(account, await account.find(kind, short_id)):
        raise missing(kind, short_id)
