"""EC2's ids, such as `i-0123456789abcdef0`, for the UUIDs of the services.

An answer contains `Id`s at first. `ShortIds.settle` replaces all of them at once, and keeps those
that are new. An id begins like its UUID, unless another resource has these digits already.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, and_, insert, select

from atoll.invariant import invariant
from atoll.sql import Database
from compute.ec2.errors import Ec2Error
from compute.ec2.model import short_ids
from compute.ec2.records import AT_ONCE_MAX
from compute.metadata.documents import ec2_id

_FORM: Final = re.compile(r"[0-9a-f]{8}(?:[0-9a-f]{9})?")
_UUID: Final = re.compile(r"\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b")
_DIGITS: Final = 32


class Kind(NamedTuple):
    """A kind of resource.

    Attributes:
        code: how codes of errors about its ids begin.
        name: EC2's name of such a resource, as in tags.
    """

    prefix: str
    code: str
    name: str


INSTANCE = Kind("i", "InvalidInstanceID", "instance")
IMAGE = Kind("ami", "InvalidAMIID", "image")
VOLUME = Kind("vol", "InvalidVolume", "volume")
SNAPSHOT = Kind("snap", "InvalidSnapshot", "snapshot")
KEY_PAIR = Kind("key", "InvalidKeyPair", "key-pair")
GROUP = Kind("sg", "InvalidGroup", "security-group")
RULE = Kind("sgr", "InvalidSecurityGroupRuleId", "security-group-rule")
ADDRESS = Kind("eipalloc", "InvalidAllocationID", "elastic-ip")
ASSOCIATION = Kind("eipassoc", "InvalidAssociationID", "association")
VPC = Kind("vpc", "InvalidVpcID", "vpc")
SUBNET = Kind("subnet", "InvalidSubnetID", "subnet")
INTERFACE = Kind("eni", "InvalidNetworkInterfaceID", "network-interface")
ATTACHMENT = Kind("eni-attach", "InvalidAttachmentID", "attachment")
GATEWAY = Kind("igw", "InvalidInternetGatewayID", "internet-gateway")
ROUTE_TABLE = Kind("rtb", "InvalidRouteTableID", "route-table")
KINDS: Final = (
    *(INSTANCE, IMAGE, VOLUME, SNAPSHOT, KEY_PAIR, GROUP, RULE, ADDRESS, ASSOCIATION, VPC),
    *(SUBNET, INTERFACE, ATTACHMENT, GATEWAY, ROUTE_TABLE),
)


class Id(NamedTuple):
    """The place of a short id in an answer.

    Attributes:
        resource_id: the resource's UUID.
    """

    kind: Kind
    resource_id: str


def missing(kind: Kind, short_id: str) -> Ec2Error:
    """Return the refusal of an id that nothing has, or nothing that the caller sees."""
    name = kind.name.replace("-", " ")
    return Ec2Error(f"{kind.code}.NotFound", f"The {name} '{short_id}' does not exist.")


def kind_of(short_id: str) -> Kind:
    """Return the kind of resource that an id names.

    Raises:
        Refusal: it is no id.
    """
    prefix, _, digits = short_id.rpartition("-")
    for kind in KINDS:
        if kind.prefix == prefix and _FORM.fullmatch(digits):
            return kind
    raise Ec2Error("InvalidID", f"The ID '{short_id[:100]}' is not valid.")


def check_form(kind: Kind, short_id: str) -> None:
    """Check that a text may be an id of some kind.

    Raises:
        Refusal: it cannot.
    """
    prefix, _, digits = short_id.rpartition("-")
    if prefix != kind.prefix or not _FORM.fullmatch(digits):
        expected = f'(expecting "{kind.prefix}-...")'
        raise Ec2Error(f"{kind.code}.Malformed", f'Invalid id: "{short_id[:100]}" {expected}')


class ShortIds:
    """The short ids of a cloud.

    Args:
        database: of EC2's API.
    """

    def __init__(self, database: Database) -> None:
        self._database = database

    async def settle(self, value: Any) -> Any:
        """Return an answer with short ids in the place of each `Id`."""
        wanted = list(dict.fromkeys(_ids_in(value)))
        if not wanted:
            return value
        known = await self._database.read(_known, wanted)
        if len(known) < len(wanted):
            known = await self._database.write(_keep, wanted)
        return _settled(value, known)

    async def find(self, kind: Kind, short_id: str) -> str:
        """Return the UUID of a resource. Its service knows whether the caller sees it.

        Raises:
            Refusal: no resource has this id.
        """
        check_form(kind, short_id)
        found = await self._database.read(_resource, kind, short_id)
        if found is None:
            raise missing(kind, short_id)
        return found

    async def shorten(self, text: str) -> str:
        """Return a message of a service with short ids in the place of UUIDs."""
        uuids = set(_UUID.findall(text))
        if not uuids:
            return text
        names = await self._database.read(_names, sorted(uuids)[:AT_ONCE_MAX])
        return _UUID.sub(lambda match: names.get(match[0], match[0]), text)


def _ids_in(value: Any) -> Iterator[Id]:
    if isinstance(value, Id):
        yield value
    elif isinstance(value, Mapping):
        for one in value.values():
            yield from _ids_in(one)
    elif isinstance(value, list | tuple):
        for one in value:
            yield from _ids_in(one)


def _settled(value: Any, known: Mapping[Id, str]) -> Any:
    if isinstance(value, Id):
        return known[value]
    if isinstance(value, Mapping):
        return {name: _settled(one, known) for name, one in value.items()}
    if isinstance(value, list | tuple):
        return [_settled(one, known) for one in value]
    return value


def _known(connection: Connection, wanted: list[Id]) -> dict[Id, str]:
    """Return the short ids that resources have."""
    kinds = {kind.prefix: kind for kind in KINDS}
    found = {}
    for start in range(0, len(wanted), AT_ONCE_MAX):
        some = wanted[start : start + AT_ONCE_MAX]
        is_one = short_ids.c.resource_id.in_({one.resource_id for one in some})
        for row in connection.execute(select(short_ids).where(is_one)):
            found[Id(kinds[row.kind], row.resource_id)] = row.id
    return {one: found[one] for one in wanted if one in found}


def _keep(connection: Connection, wanted: list[Id]) -> dict[Id, str]:
    """Return the short ids of resources; those without one get one."""
    known = _known(connection, wanted)
    for one in wanted:
        if one not in known:
            known[one] = _free(connection, one)
            row = {"id": known[one], "kind": one.kind.prefix, "resource_id": one.resource_id}
            connection.execute(insert(short_ids).values(row))
    return known


def _free(connection: Connection, one: Id) -> str:
    """Return an id made of a UUID's digits that no other resource has."""
    digits = one.resource_id.replace("-", "")
    invariant(len(digits) == _DIGITS, "resources have UUIDs", id=one.resource_id)
    choices = [ec2_id(one.kind.prefix, digits[at:] + digits[:at]) for at in range(_DIGITS)]
    taken = set(connection.scalars(select(short_ids.c.id).where(short_ids.c.id.in_(choices))))
    free = [choice for choice in choices if choice not in taken]
    invariant(bool(free), "a UUID has digits for an id of its own", id=one.resource_id)
    return free[0]


def _resource(connection: Connection, kind: Kind, short_id: str) -> str | None:
    is_it = and_(short_ids.c.id == short_id, short_ids.c.kind == kind.prefix)
    return connection.scalar(select(short_ids.c.resource_id).where(is_it))


def _names(connection: Connection, uuids: Iterable[str]) -> dict[str, str]:
    """Return one short id of each resource. For a router it is that of the VPC."""
    order = [kind.prefix for kind in KINDS]
    rows = connection.execute(select(short_ids).where(short_ids.c.resource_id.in_(list(uuids))))
    last_first = sorted(rows, key=lambda row: order.index(row.kind), reverse=True)
    return {row.resource_id: row.id for row in last_first}
