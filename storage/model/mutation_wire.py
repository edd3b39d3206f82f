"""Encodes groups of mutations and their outcomes as msgpack lists."""

from __future__ import annotations

from typing import Any, get_args

import msgpack

from storage.model.account import AccountRecord
from storage.model.container import ContainerRecord
from storage.model.event import Event
from storage.model.fragments import Fragment
from storage.model.mutation import (
    AmendObject,
    Mutation,
    Outcome,
    OweEvent,
    PackFragment,
    PutAccount,
    PutContainer,
    PutFragment,
    PutObject,
    PutRow,
    RestoreObject,
)
from storage.model.object import LOCATION_FIELD, Location, ObjectRecord
from storage.model.packers import PACKERS
from storage.model.row import Row
from storage.model.tuples import tuple_of

_KINDS: tuple[Any, ...] = get_args(Mutation)
_KIND_OF = {kind: number for number, kind in enumerate(_KINDS)}
_NESTED: dict[type, dict[int, Any]] = {
    PutObject: {2: ObjectRecord},
    AmendObject: {2: ObjectRecord},
    RestoreObject: {2: ObjectRecord},
    PutRow: {4: Row},
    PutContainer: {2: ContainerRecord},
    PutAccount: {1: AccountRecord},
    OweEvent: {0: Event},
    PutFragment: {0: Fragment},
    PackFragment: {0: Fragment},
}


def pack_group(number: int, group: list[Mutation]) -> bytes:
    """Return a numbered group in its wire format."""
    packed: bytes = msgpack.packb((number, [(_KIND_OF[type(one)], *one) for one in group]))
    return packed


def unpack_group(data: bytes | memoryview) -> tuple[int, list[Mutation]]:
    """Return a group from the wire."""
    number, group = msgpack.unpackb(data, use_list=False)  # pairs of metadata are tuples
    return number, [_mutation(fields) for fields in group]


def _mutation(packed: tuple[Any, ...]) -> Mutation:
    kind: Any = _KINDS[packed[0]]
    values = list(packed[1:])
    nested: dict[int, Any] = _NESTED.get(kind, {})
    for place, record in nested.items():
        fields = list(values[place])
        if record is ObjectRecord:
            fields[LOCATION_FIELD] = tuple_of(Location, fields[LOCATION_FIELD])
        values[place] = tuple_of(record, fields)
    mutation: Mutation = tuple_of(kind, values)
    return mutation


def pack_outcomes(number: int, outcomes: list[Outcome]) -> bytes:
    """Return the answer to a group in its wire format."""
    return PACKERS.pack((number, outcomes))


def unpack_outcomes(data: bytes | memoryview) -> tuple[int, list[Outcome]]:
    """Return the answer to a group from the wire."""
    number, outcomes = msgpack.unpackb(data)
    return number, [tuple_of(Outcome, fields) for fields in outcomes]
