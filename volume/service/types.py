"""Volume types and group types. Every volume has a type, so a new cloud starts with one."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from sqlalchemy import Table, select

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from atoll.sql.typed_table import TypedTable
from volume import model
from volume.errors import NotFoundError
from volume.model import TypeRow, VolumeRow, VolumeTypeRow
from volume.service import tasks
from volume.service.scheduler import matches
from volume.service.transaction import Transaction

DEFAULT = "__DEFAULT__"
TABLE = model.types

TypeT = TypeVar("TypeT", bound=TypeRow)


@dataclass(frozen=True, slots=True)
class Types(Generic[TypeT]):
    """Operations on volume types, or on group types.

    Methods raise NotFoundError for a type that the caller cannot see.

    Attributes:
        kind: the resource's name in errors.
        users: the table of the volumes or groups that have such a type.
    """

    kind: str
    table: TypedTable[TypeT]
    users: Table

    def visible(self, tx: Transaction, *, is_public: bool | None = True) -> list[TypeT]:
        """Return the types that the caller's project can use.

        An administrator gets the private types with `is_public=False`, and all with None.
        """
        rows = sorted(tx.where(self.table), key=lambda row: row["created_at"], reverse=True)
        if tx.caller.is_admin:
            if is_public is None:
                return rows
            if not is_public:
                return [row for row in rows if not row["is_public"]]
        return [row for row in rows if _is_accessible(tx, row)]

    def get(self, tx: Transaction, type_id: str) -> TypeT:
        """Return a type by its id."""
        row = tx.find(self.table, type_id)
        if row is None or not _sees(tx, row):
            raise NotFoundError(self.kind, type_id)
        return row

    def named(self, tx: Transaction, name: str) -> TypeT:
        """Return a type by its name or id."""
        rows = [one for one in tx.where(self.table, name=name) if _sees(tx, one)]
        return rows[0] if rows else self.get(tx, name)

    def create(self, tx: Transaction, columns: Json) -> TypeT:
        """Create a type; raises ConflictError if its name is taken."""
        self._check_free(tx, columns["name"])
        return tx.create(self.table, **columns)

    def change(self, tx: Transaction, type_id: str, /, **values: Any) -> TypeT:
        """Change a type; raises ConflictError if its new name is taken."""
        old = self.get(tx, type_id)
        if values.get("name", old["name"]) != old["name"]:
            self._check_free(tx, values["name"])
        tx.change(self.table, type_id, **values)
        return tx.get(self.table, type_id)

    def check_unused(self, tx: Transaction, type_id: str) -> None:
        """Raise InvalidError if a volume, a group or a pending retype uses the type."""
        self.get(tx, type_id)
        if (
            tx.row(select(self.users.c.id).where(self.users.c.type_id == type_id).limit(1))
            or any(type_id in one["volume_types"] for one in tx.where(model.groups))
            or any(one["changes"].get("type_id") == type_id for one in tasks.queued(tx))
        ):
            raise InvalidError(
                f"{self.kind} {type_id} is in use: there are groups or volumes present with it."
            )

    def delete(self, tx: Transaction, type_id: str) -> None:
        """Delete a type; raises InvalidError if it is in use or a default."""
        self.check_unused(tx, type_id)
        if type_id == _first(tx)["id"] or tx.where(model.default_types, type_id=type_id):
            raise InvalidError(
                f"The volume type {type_id} is a default volume type and cannot be deleted."
            )
        tx.remove(self.table, type_id)

    def _check_free(self, tx: Transaction, name: str) -> None:
        if tx.where(self.table, name=name):
            raise ConflictError(f"{self.kind.title()} {name} already exists.")


OF_VOLUMES = Types("Volume type", TABLE, model.volumes)
OF_GROUPS = Types("Group type", model.group_types, model.groups)
list_types, get = OF_VOLUMES.visible, OF_VOLUMES.get


def prepare(tx: Transaction) -> None:
    """Create the default volume type if no type exists."""
    if tx.row(select(TABLE.c.id)) is None:
        OF_VOLUMES.create(tx, {"name": DEFAULT, "description": "Default Volume Type"})


def named(tx: Transaction, name: str | None) -> VolumeTypeRow:
    """Return a volume type by name or id; without one, the project's default or the cloud's."""
    if name:
        return OF_VOLUMES.named(tx, name)
    own = tx.find(model.default_types, tx.caller.project_id)
    return tx.get(TABLE, own["type_id"], OF_VOLUMES.kind) if own else _first(tx)


def for_image(tx: Transaction, name: str) -> VolumeTypeRow:
    """Return the type that an image requests or, if the caller has no such type, the default."""
    try:
        return named(tx, name)
    except NotFoundError:
        return named(tx, None)


def of(tx: Transaction, volume: VolumeRow) -> VolumeTypeRow:
    """Return the type of a volume, whether or not the caller still has access to it."""
    return tx.get(TABLE, volume["type_id"] or "", OF_VOLUMES.kind)


def usable(kind: VolumeTypeRow) -> VolumeTypeRow:
    """Return the type; raises InvalidError if it requires encryption, which no back end has."""
    if kind["encryption"]:
        raise InvalidError(f"Volume type {kind['name']} is encrypted, and no back end encrypts.")
    return kind


def is_multiattach(kind: VolumeTypeRow) -> bool:
    """Return whether servers can share the volumes of a type."""
    return matches(True, kind["extra_specs"].get("multiattach") or "")


def _first(tx: Transaction) -> VolumeTypeRow:
    return tx.rows(select(TABLE).order_by(TABLE.c.created_at).limit(1), VolumeTypeRow)[0]


def _sees(tx: Transaction, row: Mapping[str, Any]) -> bool:
    return tx.caller.is_admin or _is_accessible(tx, row)


def _is_accessible(tx: Transaction, row: Mapping[str, Any]) -> bool:
    return bool(row["is_public"]) or tx.caller.project_id in row.get("projects", ())
