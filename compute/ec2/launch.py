"""RunInstances: new servers, by what the API of servers calls the same things."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from hashlib import sha256
from itertools import cycle
from typing import Annotated, Final, Literal

from pydantic import Field, ValidationError

from atoll.json_types import Json
from atoll.listing import ALL
from atoll.web.errors import explain
from compute.api.servers.bodies import NewServerBody
from compute.api.servers.plan import plan
from compute.ec2.account import NAME, Account, tags_for
from compute.ec2.errors import Ec2Error, unsupported, wrong_value
from compute.ec2.forms import Default, Form, Off, Tagged, Text, Texts
from compute.ec2.ids import (
    GROUP,
    IMAGE,
    INSTANCE,
    INTERFACE,
    SNAPSHOT,
    SUBNET,
    VOLUME,
    Kind,
    missing,
)
from compute.ec2.instance_view import ROOT_DEVICE, show_instances
from compute.ec2.instances import reservations
from compute.ec2.key_pairs import find_key_pair
from compute.ec2.operation import Answer, changes
from compute.ec2.records import Fact
from compute.ec2.topology import topology
from compute.metadata.documents import ec2_id
from compute.service import flavors, servers
from compute.service.sagas import create
from compute.service.servers import NewServer
from compute.service.transaction import Transaction

SIZE: Final = "m1.small"
"""What EC2 takes if nothing is said."""
ROOT_DEVICES: Final = (ROOT_DEVICE, "/dev/sda1", "/dev/sda", "/dev/xvda", "vda", "sda1", "xvda")
"""How images call the disk that they boot from."""
COUNT_MAX: Final = 1000
USER_DATA_LENGTH_MAX: Final = 65_535
_UNNAMED: Final = "instance"
"""Stands for a name until a server has an id to be named after."""
_TAGGED: Final = (INSTANCE, VOLUME)
_RESERVATION_DIGITS: Final = 17


class Ebs(Form):
    """A volume of a new instance."""

    snapshot_id: Text = ""
    volume_size: Annotated[int, Field(ge=1)] | None = None
    delete_on_termination: bool | None = None
    encrypted: Off = False


class BlockDevice(Form):
    """A disk of a new instance."""

    device_name: Text = ""
    ebs: Ebs | None = None
    no_device: Text | None = None


class NetworkInterface(Form):
    """A network interface of a new instance."""

    device_index: Annotated[int, Field(ge=0)] = 0
    network_interface_id: Text = ""
    subnet_id: Text = ""
    private_ip_address: Text = ""
    security_group_id: Texts = ()
    delete_on_termination: bool | None = None
    associate_public_ip_address: Off = False


class Placement(Form):
    """Where a new instance is to run."""

    availability_zone: Text = ""
    tenancy: Default = "default"


class Monitoring(Form):
    """Whether an instance is watched more closely than usual."""

    enabled: Off = False


class RunInstances(Tagged):
    """New instances."""

    image_id: Text
    min_count: Annotated[int, Field(ge=1, le=COUNT_MAX)]
    max_count: Annotated[int, Field(ge=1, le=COUNT_MAX)]
    instance_type: Text = SIZE
    key_name: Text | None = None
    security_group: Texts = ()
    security_group_id: Texts = ()
    subnet_id: Text = ""
    private_ip_address: Text = ""
    network_interface: Annotated[tuple[NetworkInterface, ...], Field(max_length=24)] = ()
    user_data: Annotated[str, Field(max_length=USER_DATA_LENGTH_MAX)] | None = None
    client_token: Annotated[str, Field(max_length=64)] = ""
    block_device_mapping: Annotated[tuple[BlockDevice, ...], Field(max_length=24)] = ()
    placement: Placement = Placement()
    monitoring: Monitoring = Monitoring()
    ebs_optimized: Off = False
    disable_api_termination: Off = False
    disable_api_stop: Off = False
    instance_initiated_shutdown_behavior: Literal["stop"] = "stop"


async def run_instances(account: Account, asked: RunInstances) -> Answer:
    """Create instances."""
    if asked.min_count > asked.max_count:
        raise wrong_value(asked.min_count, "MinCount", "It must not be more than MaxCount.")
    tags = {one: tags_for(one, asked.tag_specification, *_TAGGED) for one in _TAGGED}
    reservation_id = await _reserve(account, asked)
    rows = await account.read_compute(servers.of_reservation, reservation_id)
    if not rows:
        new = await _plan(account, asked, tags[INSTANCE].get(NAME, ""))
        rows, is_new = await account.write_compute(_create, new, reservation_id, asked.min_count)
        if is_new:
            await _follow(account, asked, rows, tags)
    shown = await account.ec2.ids.settle(await show_instances(account, rows))
    (reservation,) = reservations(await account.with_tags(shown, "instanceId"))
    return reservation


async def _reserve(account: Account, asked: RunInstances) -> str:
    """Return the id of the reservation that a client token stands for; empty without a token.

    Whoever repeats a request with its token gets the same instances.

    Raises:
        Refusal: the token was used for another request.
    """
    if not asked.client_token:
        return ""
    named = f"{account.project_id}/{asked.client_token}"
    reservation_id = f"r-{sha256(named.encode()).hexdigest()[:_RESERVATION_DIGITS]}"
    known = (await account.facts_of([reservation_id], Fact.ASKED)).get(reservation_id)
    if known not in (None, _digest(asked)):
        raise Ec2Error(
            "IdempotentParameterMismatch",
            f"The client token {asked.client_token} was used for a request with other parameters.",
        )
    return reservation_id


def _digest(asked: RunInstances) -> str:
    return sha256(asked.model_dump_json().encode()).hexdigest()


def _create(
    tx: Transaction, new: NewServer, reservation_id: str, count_min: int
) -> tuple[list[Json], bool]:
    """Note as many new servers as the project may have; return them, and whether they are new."""
    there = servers.of_reservation(tx, reservation_id)
    if there:
        return there, False
    reserved = {"reservation_id": reservation_id} if reservation_id else {}
    ids = create.create(
        tx, replace(new, count_min=count_min, attributes={**new.attributes, **reserved})
    )
    if not new.attributes["name"]:
        for id_ in ids:
            servers.change(tx, id_, name=ec2_id(INSTANCE.prefix, id_), hostname="")
    return [servers.find(tx, id_) for id_ in ids], True


async def _follow(
    account: Account,
    asked: RunInstances,
    rows: Sequence[Json],
    tags: Mapping[Kind, Mapping[str, str]],
) -> None:
    """Keep what only EC2 knows of new servers."""
    ids = [row["id"] for row in rows]
    if asked.client_token:
        reservation_id = rows[0]["reservation_id"]
        await account.note(Fact.ASKED, {reservation_id: _digest(asked)})
        await account.note(Fact.TOKEN, {reservation_id: asked.client_token})
    disks = await account.read_compute(servers.disks_of, *ids)
    others = [one.device_name for one in _disks(asked) if not _is_root(one)]
    asked_for = [disk["id"] for disk in disks if not disk["role"]]
    await account.note(Fact.DEVICE, dict(zip(asked_for, cycle((ROOT_DEVICE, *others)))))
    await account.tag(INSTANCE, ids, tags[INSTANCE])
    volumes = [disk["volume_id"] for disk in disks if not disk["is_hidden"]]
    await account.tag(VOLUME, volumes, tags[VOLUME])


async def _plan(account: Account, asked: RunInstances, name: str) -> NewServer:
    """Return the servers that a request asks for, as the API of servers plans them."""
    image_id = await account.find(IMAGE, asked.image_id)
    if asked.key_name:
        await find_key_pair(account, asked.key_name)
    server = {
        "name": name or _UNNAMED,
        "flavorRef": await _flavor(account, asked.instance_type),
        "imageRef": image_id,
        "min_count": asked.max_count,
        "key_name": asked.key_name,
        "user_data": asked.user_data,
        "availability_zone": asked.placement.availability_zone or None,
        "security_groups": [{"name": one} for one in await _groups(account, asked)],
        "networks": await _networks(account, asked),
        "block_device_mapping_v2": await _mappings(account, asked, image_id),
    }
    try:
        body = NewServerBody.model_validate({"server": server})
    except ValidationError as error:
        raise Ec2Error("InvalidParameterValue", explain(error)) from error
    new = await plan(account.ec2.compute, account.in_compute(), body, account.require)
    return replace(new, attributes={**new.attributes, "name": name})


async def _flavor(account: Account, name: str) -> str:
    for flavor in await account.read_compute(flavors.list_flavors, ALL):
        if flavor["name"] == name:
            return str(flavor["id"])
    raise wrong_value(name, "InstanceType", "DescribeInstanceTypes shows which there are.")


async def _groups(account: Account, asked: RunInstances) -> list[str]:
    """Return the names or ids of the security groups of all interfaces."""
    ids = [*asked.security_group_id]
    for one in asked.network_interface:
        ids += one.security_group_id
    return [*asked.security_group, *await account.find_all(GROUP, ids)]


async def _networks(account: Account, asked: RunInstances) -> list[Mapping[str, str]] | None:
    """Return the network interfaces as the API of servers has them; None for the usual one."""
    interfaces = sorted(asked.network_interface, key=lambda one: one.device_index)
    if not interfaces:
        if not asked.subnet_id and not asked.private_ip_address:
            return None
        plain = {"SubnetId": asked.subnet_id, "PrivateIpAddress": asked.private_ip_address}
        interfaces = [NetworkInterface.model_validate(plain)]
    elif asked.subnet_id or asked.security_group or asked.security_group_id:
        raise Ec2Error(
            "InvalidParameterCombination",
            "Network interfaces and an instance-level subnet or security groups may not be "
            "specified on the same request.",
        )
    return [await _network(account, one) for one in interfaces]


async def _network(account: Account, one: NetworkInterface) -> Mapping[str, str]:
    if one.delete_on_termination is bool(one.network_interface_id):
        raise unsupported("To keep a new network interface, or to delete one that was there,")
    if one.network_interface_id:
        return {"port": await account.find(INTERFACE, one.network_interface_id)}
    if not one.subnet_id:
        raise Ec2Error("MissingParameter", "The request must contain the parameter SubnetId")
    subnet = (await topology(account)).subnets.get(await account.find(SUBNET, one.subnet_id))
    if subnet is None:
        raise missing(SUBNET, one.subnet_id)
    if subnet.has_neighbours and not one.private_ip_address:
        raise unsupported(
            f"The network of {one.subnet_id} has several subnets. Choosing one without a "
            "PrivateIpAddress"
        )
    return {"uuid": subnet.network_id, "fixed_ip": one.private_ip_address}


def _is_root(one: BlockDevice) -> bool:
    return one.device_name in ROOT_DEVICES


def _disks(asked: RunInstances) -> Iterable[BlockDevice]:
    """Return the disks that a request adds or changes."""
    return [one for one in asked.block_device_mapping if one.no_device is None]


async def _mappings(account: Account, asked: RunInstances, image_id: str) -> list[Json]:
    """Return the disks as the API of servers has them.

    The root disk is a part of the server, unless the request says something about it. Then it is a
    volume.
    """
    found = []
    for one in _disks(asked):
        ebs = one.ebs or Ebs()
        mapping: Json = {"destination_type": "volume", "volume_size": ebs.volume_size}
        if ebs.snapshot_id:
            uuid = await account.find(SNAPSHOT, ebs.snapshot_id)
            mapping |= {"source_type": "snapshot", "uuid": uuid}
        elif _is_root(one):
            mapping |= {"source_type": "image", "uuid": image_id}
        else:
            mapping |= {"source_type": "blank"}
        if _is_root(one):
            mapping["boot_index"] = 0
        dies = _is_root(one) if ebs.delete_on_termination is None else ebs.delete_on_termination
        found.append({**mapping, "delete_on_termination": dies})
    return found


ROUTES = (changes(run_instances, RunInstances),)
