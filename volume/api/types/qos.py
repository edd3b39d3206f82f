"""QoS specs, and the volume types that have them. Back ends enforce them for every `consumer`."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Literal

from pydantic import ConfigDict

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route, enclosed
from volume import model
from volume.api.bodies import Key, Name, Open, Text, merged
from volume.api.calls import Function, charged, links, operation, told, transaction
from volume.api.listing import Lister
from volume.facade import Volumes
from volume.service import qos, types
from volume.service.transaction import Transaction

_TABLE = model.qos_specs
_LISTER = Lister("qos_specs", _TABLE, ("name", "consumer"))


class QosChanges(Open):
    """Specs by their keys."""

    model_config = ConfigDict(extra="allow", coerce_numbers_to_str=True)
    __pydantic_extra__: dict[str, Text]

    consumer: Literal["front-end", "back-end", "both"] | None = None


class NewQos(QosChanges):
    """New QoS specs."""

    name: Name


def _show(row: Json) -> Json:
    return {name: row[name] for name in ("id", "name", "consumer", "specs")}


def _answer(call: Call[Any], row: Json) -> ResponseBody:
    return {"qos_specs": _show(row), "links": links(call, f"qos-specs/{row['id']}")}


def _row(tx: Transaction, call: Call[Any]) -> Json:
    return tx.get(_TABLE, call.path["qos_id"], qos.KIND)


def _associated(tx: Transaction, call: Call[Any]) -> list[Json]:
    return tx.where(model.types, qos_id=_row(tx, call)["id"])


def _type(tx: Transaction, call: Call[Any]) -> Json:
    if not (type_id := call.query.get("vol_type_id")):
        raise InvalidError("Volume Type id must not be None.")
    return types.get(tx, type_id)


@transaction
def list_specs(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List QoS specs."""
    return _LISTER.answer(tx, call, _show)


@transaction
def create_specs(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Create QoS specs."""
    asked = told(call)
    if tx.where(_TABLE, name=asked.name):
        raise ConflictError(f"QoS Specs {asked.name} already exists.")
    qos.check(specs := merged({}, asked.model_extra))
    consumer = asked.consumer or "back-end"
    return _answer(call, tx.create(_TABLE, name=asked.name, consumer=consumer, specs=specs))


@transaction
def get_specs(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show QoS specs."""
    return _answer(call, _row(tx, call))


@transaction
def set_keys(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Set keys of QoS specs, also for volumes in use."""
    row, asked = _row(tx, call), told(call)
    qos.change(tx, row["id"], merged(row["specs"], asked.model_extra))
    tx.change(_TABLE, row["id"], consumer=asked.consumer or row["consumer"])
    return {"qos_specs": asked.model_dump(exclude_none=True)}


@transaction
def delete_keys(tx: Transaction, call: Call[Any]) -> None:
    """Remove keys from QoS specs."""
    row = _row(tx, call)
    for key in told(call):
        if row["specs"].pop(key, None) is None:
            raise InvalidError(f"QoS spec {row['id']} has no spec with key {key}.")
    qos.change(tx, row["id"], row["specs"])


@transaction
def delete_specs(tx: Transaction, call: Call[None]) -> None:
    """Delete QoS specs; those that types have need `force=true`."""
    if _associated(tx, call) and not call.query.flag("force"):
        raise InvalidError("Qos specs still in use.")
    disassociate_all(tx, call)
    tx.remove(_TABLE, call.path["qos_id"])


@transaction
def list_associations(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the volume types that have some QoS specs."""
    shown = [
        {"association_type": "volume_type", "id": one["id"], "name": one["name"]}
        for one in _associated(tx, call)
    ]
    return {"qos_associations": shown}


def associate(tx: Transaction, call: Call[None]) -> None:
    """Give QoS specs to a volume type."""
    qos_id, kind = _row(tx, call)["id"], _type(tx, call)
    if kind["qos_id"] not in ("", qos_id):
        raise InvalidError(f"Type {kind['id']} is already associated with another qos specs.")
    qos.associate(tx, kind["id"], qos_id)


def disassociate(tx: Transaction, call: Call[None]) -> None:
    """Take QoS specs from a volume type."""
    if _row(tx, call)["id"] == (kind := _type(tx, call))["qos_id"]:
        qos.associate(tx, kind["id"], "")


def disassociate_all(tx: Transaction, call: Call[None]) -> None:
    """Take QoS specs from all volume types."""
    for kind in _associated(tx, call):
        qos.associate(tx, kind["id"], "")


_ONE, _MAY = "qos-specs/{qos_id}", "manage_qos"


def _changing_get(name: str, function: Function) -> Route[Volumes, Any]:
    route = operation(f"GET {_ONE}/{name}", charged()(function), _MAY, status=202)
    return replace(route, is_change=True)


ROUTES = (
    operation("GET qos-specs", list_specs, _MAY),
    operation("POST qos-specs", create_specs, _MAY, enclosed("qos_specs", NewQos)),
    operation(f"GET {_ONE}", get_specs, _MAY),
    operation(f"PUT {_ONE}", set_keys, _MAY, enclosed("qos_specs", QosChanges)),
    operation(f"DELETE {_ONE}", delete_specs, _MAY, status=202),
    operation(f"PUT {_ONE}/delete_keys", delete_keys, _MAY, enclosed("keys", list[Key]), 202),
    operation(f"GET {_ONE}/associations", list_associations, _MAY),
    _changing_get("associate", associate),
    _changing_get("disassociate", disassociate),
    _changing_get("disassociate_all", disassociate_all),
)
