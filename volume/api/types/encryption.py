"""The encryption of volume types. It cannot change while volumes have the type."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Field

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Open, OptionalText
from volume.api.calls import body_of, operation, transaction
from volume.errors import NotFoundError
from volume.service import types
from volume.service.transaction import Transaction


class Encryption(Open):
    """The encryption settings of a type."""

    provider: OptionalText = None
    control_location: Literal["front-end", "back-end"] = "front-end"
    cipher: OptionalText = None
    key_size: Annotated[int, Field(ge=0, lt=2**31)] | None = None


def _of(tx: Transaction, call: Call[Any]) -> Json:
    return types.get(tx, call.path["type_id"])["encryption"] or {}


def _existing(tx: Transaction, call: Call[Any]) -> Json:
    if not (encryption := _of(tx, call)):
        raise NotFoundError("Volume type encryption for type", call.path["type_id"])
    return encryption


def _authorize_reading(tx: Transaction, call: Call[Any]) -> None:
    """Protect the settings. Whoever can see a type may learn that it has none."""
    if _of(tx, call):
        call.require("volume:get_type_encryption")


@transaction
def get_encryption(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show the encryption of a type. If it has any, this needs `volume:get_type_encryption`."""
    _authorize_reading(tx, call)
    return _of(tx, call)


@transaction
def get_item(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show one attribute of the encryption of a type. This needs `volume:get_type_encryption`."""
    _authorize_reading(tx, call)
    encryption, key = _existing(tx, call), call.path["key"]
    if key not in encryption:
        raise NotFoundError("Encryption item", key)
    return {key: encryption[key]}


@transaction
def create_encryption(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Set the encryption of a type."""
    type_id = call.path["type_id"]
    types.OF_VOLUMES.check_unused(tx, type_id)
    if _of(tx, call):
        raise InvalidError(f"Volume type encryption for type {type_id} already exists.")
    if not body_of(call).provider:
        raise InvalidError("Invalid input received: provider must be defined.")
    encryption = {
        **body_of(call).model_dump(),
        "volume_type_id": type_id,
        "encryption_id": tx.new_id(),
    }
    tx.change(model.types, type_id, encryption=encryption)
    return {"encryption": encryption}


@transaction
def update_encryption(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Change the encryption of a type."""
    types.OF_VOLUMES.check_unused(tx, call.path["type_id"])
    changes = body_of(call).model_dump(exclude_unset=True)
    tx.change(model.types, call.path["type_id"], encryption=_existing(tx, call) | changes)
    return {"encryption": changes}


@transaction
def delete_encryption(tx: Transaction, call: Call[None]) -> None:
    """Delete the encryption of a type."""
    types.OF_VOLUMES.check_unused(tx, call.path["type_id"])
    tx.change(model.types, _existing(tx, call)["volume_type_id"], encryption=None)


_PATH, _PERMISSION = "types/{type_id}/encryption", "update_type"
_BODY = enclosed("encryption", Encryption)
ROUTES = (
    operation(f"GET {_PATH}", get_encryption, "get_type"),
    operation(f"POST {_PATH}", create_encryption, _PERMISSION, _BODY),
    operation(f"GET {_PATH}/{{key}}", get_item, "get_type"),
    operation(f"PUT {_PATH}/{{key}}", update_encryption, _PERMISSION, _BODY),
    operation(f"DELETE {_PATH}/{{key}}", delete_encryption, _PERMISSION, status=202),
)
