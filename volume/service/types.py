"""Types of volumes and of groups. Every volume has one; there is one from the beginning."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from sqlalchemy import Table, select

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from volume import model
from volume.errors import MissingError
from volume.service import tasks
from volume.service.scheduler import matches
from volume.service.transaction import Transaction

DEFAULT = "__DEFAULT__"
TABLE = model.types


@dataclass(frozen=True, slots=True)
class Types:
    """The types of one kind of thing. Methods raise MissingError for those the caller cannot see.

    Attributes:
        kind: as errors call one.
        table: has them.
        users: has the things that are of a type.
    """

    kind: str
    table: Table
    users: Table

    def seen(self, tx: Transaction, *, is_public: bool | None = True) -> list[Json]:
        """Return the types that the caller sees; administrators choose by `is_public`."""
        found = tx.rows(select(self.table).order_by(self.table.c.created_at.desc()))
        if tx.caller.is_admin:
            return [one for one in found if is_public in (None, one["is_public"])]
        return [one for one in found if _sees(tx, one)]

    def get(self, tx: Transaction, type_id: str) -> Json:
        """Return the type of an id."""
        found = tx.find(self.table, type_id)
        if found is None or not _sees(tx, found):
            raise MissingError(self.kind, type_id)
        return found

    def named(self, tx: Transaction, name: str) -> Json:
        """Return the type of a name or id."""
        found = [one for one in tx.where(self.table, name=name) if _sees(tx, one)]
        return found[0] if found else self.get(tx, name)

    def create(self, tx: Transaction, ref: Json) -> Json:
        """Make a type; raises ConflictError if its name is taken."""
        self._check_free(tx, ref["name"])
        return tx.create(self.table, **ref)

    def change(self, tx: Transaction, type_id: str, /, **values: Any) -> Json:
        """Change a type; raises ConflictError if its new name is taken."""
        old = self.get(tx, type_id)
        if values.get("name", old["name"]) != old["name"]:
            self._check_free(tx, values["name"])
        tx.change(self.table, type_id, **values)
        return old | values

    def check_unused(self, tx: Transaction, type_id: str) -> None:
        """See that nothing has a type, or is about to; raises InvalidError otherwise."""
        self.get(tx, type_id)
        if (
            tx.row(select(self.users.c.id).where(self.users.c.type_id == type_id).limit(1))
            or any(type_id in one["volume_types"] for one in tx.where(model.groups))
            or any(one["changes"].get("type_id") == type_id for one in tasks.waiting(tx))
        ):
            raise InvalidError(
                f"{self.kind} {type_id} is in use: there are groups or volumes present with it."
            )

    def delete(self, tx: Transaction, type_id: str) -> None:
        """Delete a type; raises InvalidError if it is needed."""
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
list_types, get = OF_VOLUMES.seen, OF_VOLUMES.get


def prepare(tx: Transaction) -> None:
    """Have a type for volumes that ask for none."""
    if tx.row(select(TABLE.c.id)) is None:
        OF_VOLUMES.create(tx, {"name": DEFAULT, "description": "Default Volume Type"})


def named(tx: Transaction, name: str | None) -> Json:
    """Return the volume type of a name or id, or else the project's default, or the cloud's."""
    if name:
        return OF_VOLUMES.named(tx, name)
    own = tx.find(model.default_types, tx.caller.project_id)
    return of(tx, own) if own else _first(tx)


def of(tx: Transaction, volume: Json) -> Json:
    """Return the type of a volume, whether or not the caller still has access to it."""
    return tx.get(TABLE, volume["type_id"], OF_VOLUMES.kind)


def usable(kind: Json) -> Json:
    """Return a type that volumes can have.

    Raises:
        InvalidError: it promises encryption.
    """
    if kind["encryption"]:
        raise InvalidError(f"Volume type {kind['name']} is encrypted, and no back end encrypts.")
    return kind


def is_multiattach(kind: Json) -> bool:
    """Return whether servers can share the volumes of a type."""
    return matches(True, kind["extra_specs"].get("multiattach") or "")


def _first(tx: Transaction) -> Json:
    return tx.rows(select(TABLE).order_by(TABLE.c.created_at).limit(1))[0]


def _sees(tx: Transaction, one: Json) -> bool:
    caller = tx.caller
    return caller.is_admin or one["is_public"] or caller.project_id in one.get("projects", ())
