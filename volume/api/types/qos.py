"""QoS specs and their associations with volume types. Back ends enforce them for any `consumer`."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Literal

from pydantic import ConfigDict

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route, enclosed
from volume import model
from volume.api.bodies import Key, Name, Open, Text, merged
from volume.api.calls import Function, body_of, charged, links, operation, pick, transaction
from volume.api.listing import Lister
from volume.facade import Volumes
from volume.model import QosRow, VolumeTypeRow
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


def _show(row: QosRow) -> Json:
    return pick(row, "id", "name", "consumer", "specs")


def _respond(call: Call[Any], row: QosRow) -> ResponseBody:
    return {"qos_specs": _show(row), "links": links(call, f"qos-specs/{row['id']}")}


def _row(tx: Transaction, call: Call[Any]) -> QosRow:
    return tx.get(_TABLE, call.path["qos_id"], qos.KIND)


def _associated(tx: Transaction, call: Call[Any]) -> list[VolumeTypeRow]:
    return tx.where(model.types, qos_id=_row(tx, call)["id"])


def _type(tx: Transaction, call: Call[Any]) -> VolumeTypeRow:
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
    params = body_of(call)
    if tx.where(_TABLE, name=params.name):
        raise ConflictError(f"QoS Specs {params.name} already exists.")
    qos.check(specs := merged({}, params.model_extra))
    consumer = params.consumer or "back-end"
    return _respond(call, tx.create(_TABLE, name=params.name, consumer=consumer, specs=specs))


@transaction
def get_specs(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show QoS specs."""
    return _respond(call, _row(tx, call))


@transaction
def set_keys(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Set keys of QoS specs. They also apply to volumes that are in use."""
    row, params = _row(tx, call), body_of(call)
    qos.change(tx, row["id"], merged(row["specs"], params.model_extra))
    tx.change(_TABLE, row["id"], consumer=params.consumer or row["consumer"])
    return {"qos_specs": params.model_dump(exclude_none=True)}


@transaction
def delete_keys(tx: Transaction, call: Call[Any]) -> None:
    """Remove keys from QoS specs."""
    row = _row(tx, call)
    for key in body_of(call):
        if row["specs"].pop(key, None) is None:
            raise InvalidError(f"QoS spec {row['id']} has no spec with key {key}.")
    qos.change(tx, row["id"], row["specs"])


@transaction
def delete_specs(tx: Transaction, call: Call[None]) -> None:
    """Delete QoS specs; associated ones need `force=true`."""
    if _associated(tx, call) and not call.query.flag("force"):
        raise InvalidError("Qos specs still in use.")
    disassociate_all(tx, call)
    tx.remove(_TABLE, call.path["qos_id"])


@transaction
def list_associations(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the volume types that QoS specs are associated with."""
    view = [
        {"association_type": "volume_type", "id": one["id"], "name": one["name"]}
        for one in _associated(tx, call)
    ]
    return {"qos_associations": view}


def associate(tx: Transaction, call: Call[None]) -> None:
    """Associate QoS specs with a volume type."""
    qos_id, volume_type = _row(tx, call)["id"], _type(tx, call)
    if volume_type["qos_id"] not in ("", qos_id):
        raise InvalidError(
            f"Type {volume_type['id']} is already associated with another qos specs."
        )
    qos.associate(tx, volume_type["id"], qos_id)


def disassociate(tx: Transaction, call: Call[None]) -> None:
    """Disassociate QoS specs from a volume type."""
    if _row(tx, call)["id"] == (volume_type := _type(tx, call))["qos_id"]:
        qos.associate(tx, volume_type["id"], "")


def disassociate_all(tx: Transaction, call: Call[None]) -> None:
    """Disassociate QoS specs from all volume types."""
    for volume_type in _associated(tx, call):
        qos.associate(tx, volume_type["id"], "")


_ONE, _PERMISSION = "qos-specs/{qos_id}", "manage_qos"


def _changing_get(name: str, function: Function) -> Route[Volumes, Any]:
    route = operation(f"GET {_ONE}/{name}", charged()(function), _PERMISSION, status=202)
    return replace(route, is_change=True)


ROUTES = (
    operation("GET qos-specs", list_specs, _PERMISSION),
    operation("POST qos-specs", create_specs, _PERMISSION, enclosed("qos_specs", NewQos)),
    operation(f"GET {_ONE}", get_specs, _PERMISSION),
    operation(f"PUT {_ONE}", set_keys, _PERMISSION, enclosed("qos_specs", QosChanges)),
    operation(f"DELETE {_ONE}", delete_specs, _PERMISSION, status=202),
    operation(
        f"PUT {_ONE}/delete_keys", delete_keys, _PERMISSION, enclosed("keys", list[Key]), 202
    ),
    operation(f"GET {_ONE}/associations", list_associations, _PERMISSION),
    _changing_get("associate", associate),
    _changing_get("disassociate", disassociate),
    _changing_get("disassociate_all", disassociate_all),
)
