"""Access to private volume types, and projects' default types."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import Field

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Closed, Name
from volume.api.calls import VERSION, action, body_of, caller_of, operation, transaction
from volume.errors import NotFoundError
from volume.facade import Volumes
from volume.model import VolumeTypeRow
from volume.service import types
from volume.service.transaction import Transaction


class ProjectAccess(Closed):
    """A project that gains or loses access to a private type."""

    project: Annotated[str, Field(min_length=1, max_length=64)]


class DefaultType(Closed):
    """The name or id of a volume type."""

    volume_type: Name


def _private(tx: Transaction, call: Call[Any]) -> VolumeTypeRow:
    row = types.get(tx, call.path["type_id"])
    if row["is_public"]:
        raise InvalidError("Type access modification is not applicable to public volume type.")
    return row


@transaction
def list_access(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List the projects that have access to a private type."""
    row = types.get(tx, call.path["type_id"])
    if row["is_public"]:
        raise NotFoundError("Access list of the public volume type", row["id"])
    view = [{"volume_type_id": row["id"], "project_id": one} for one in row["projects"]]
    return {"volume_type_access": view}


@transaction
def add_access(tx: Transaction, call: Call[Any]) -> None:
    """Give a project access to a private type."""
    row, project_id = _private(tx, call), body_of(call).project
    if project_id in row["projects"]:
        raise ConflictError(
            f"Volume type access for {row['id']} / {project_id} combination already exists."
        )
    tx.change(model.types, row["id"], projects=[*row["projects"], project_id])


@transaction
def remove_access(tx: Transaction, call: Call[Any]) -> None:
    """Revoke a project's access to a private type."""
    row, project_id = _private(tx, call), body_of(call).project
    if project_id not in row["projects"]:
        raise NotFoundError(f"Volume type access for {row['id']} /", project_id)
    row["projects"].remove(project_id)
    tx.change(model.types, row["id"], projects=row["projects"])


def _show(row: Json) -> Json:
    return {"project_id": row["id"], "volume_type_id": row["type_id"]}


@transaction
def list_defaults(tx: Transaction, _call: Call[None]) -> ResponseBody:
    """List the projects that have a default type of their own."""
    return {"default_types": [_show(row) for row in tx.where(model.default_types)]}


@transaction
def get_default(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show the default type of a project."""
    row = tx.get(model.default_types, call.path["target_id"], "Default type for project")
    return {"default_type": _show(row)}


async def set_default(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Set the default type of a project."""
    caller, project_id = caller_of(call), call.path["target_id"]
    await state.identity.check_project(project_id)

    def change(tx: Transaction) -> Json:
        kind = types.named(tx, body_of(call).volume_type)
        tx.remove(model.default_types, project_id)
        return tx.create(model.default_types, id=project_id, type_id=kind["id"])

    return {"default_type": _show(await state.write(caller, change))}


@transaction
def unset_default(tx: Transaction, call: Call[None]) -> None:
    """Unset a project's default type, so that the cloud's default applies."""
    tx.remove(model.default_types, call.path["target_id"])


_ONE, _PERMISSION = "types/{type_id}", "update_type"
_DEFAULT, _BODY = f"{VERSION}/default-types/{{target_id}}", enclosed("default_type", DefaultType)
ROUTES = (
    operation(f"GET {_ONE}/os-volume-type-access", list_access, _PERMISSION),
    action(_ONE, "addProjectAccess", add_access, _PERMISSION, ProjectAccess),
    action(_ONE, "removeProjectAccess", remove_access, _PERMISSION, ProjectAccess),
    operation(f"GET {VERSION}/default-types", list_defaults, _PERMISSION, since=62),
    operation(f"GET {_DEFAULT}", get_default, _PERMISSION, since=62),
    operation(f"PUT {_DEFAULT}", set_default, _PERMISSION, _BODY, since=62),
    operation(f"DELETE {_DEFAULT}", unset_default, _PERMISSION, status=204, since=62),
)
