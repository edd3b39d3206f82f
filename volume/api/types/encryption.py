"""What a type says of encryption. No back end encrypts, so no volume can have such a type."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Field

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Open, OptionalText
from volume.api.calls import operation, told, transaction
from volume.errors import MissingError
from volume.service import types
from volume.service.transaction import Transaction


class Encryption(Open):
    """How the volumes of a type are to be encrypted."""

    provider: OptionalText = None
    control_location: Literal["front-end", "back-end"] = "front-end"
    cipher: OptionalText = None
    key_size: Annotated[int, Field(ge=0, lt=2**31)] | None = None


def _of(tx: Transaction, call: Call[Any]) -> Json:
    return types.get(tx, call.path["type_id"])["encryption"] or {}


def _existing(tx: Transaction, call: Call[Any]) -> Json:
    if not (found := _of(tx, call)):
        raise MissingError("Volume type encryption for type", call.path["type_id"])
    return found


@transaction
def get_encryption(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show the encryption of a type."""
    return _of(tx, call)


@transaction
def get_item(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show one attribute of the encryption of a type."""
    found, key = _existing(tx, call), call.path["key"]
    if key not in found:
        raise MissingError("Encryption item", key)
    return {key: found[key]}


@transaction
def create_encryption(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Say that a type is encrypted; volumes of it are refused from then on."""
    type_id = call.path["type_id"]
    types.OF_VOLUMES.check_unused(tx, type_id)
    if _of(tx, call):
        raise InvalidError(f"Volume type encryption for type {type_id} already exists.")
    if not told(call).provider:
        raise InvalidError("Invalid input received: provider must be defined.")
    made = {**told(call).model_dump(), "volume_type_id": type_id, "encryption_id": tx.new_id()}
    tx.change(model.types, type_id, encryption=made)
    return {"encryption": made}


@transaction
def update_encryption(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Change the encryption of a type."""
    changes = told(call).model_dump(exclude_unset=True)
    tx.change(model.types, call.path["type_id"], encryption=_existing(tx, call) | changes)
    return {"encryption": changes}


@transaction
def delete_encryption(tx: Transaction, call: Call[None]) -> None:
    """Say that a type is not encrypted."""
    tx.change(model.types, _existing(tx, call)["volume_type_id"], encryption=None)


_PATH, _MAY, _BODY = "types/{type_id}/encryption", "update_type", enclosed("encryption", Encryption)
ROUTES = (
    operation(f"GET {_PATH}", get_encryption, "get_type"),
    operation(f"POST {_PATH}", create_encryption, _MAY, _BODY),
    operation(f"GET {_PATH}/{{key}}", get_item, "get_type"),
    operation(f"PUT {_PATH}/{{key}}", update_encryption, _MAY, _BODY),
    operation(f"DELETE {_PATH}/{{key}}", delete_encryption, _MAY, status=202),
)
