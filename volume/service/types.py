"""Volume types and group types. Every volume has a type, so a new cloud starts with one."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from sqlalchemy import Table, select

from atoll.failures import ConflictError, InvalidError
from atoll.features import unfinished
from atoll.json_types import Json
from atoll.sql.typed_table import TypedTable
from storage.model.features import VOLUME_ENCRYPTION
from volume import model
from volume.errors import NotFoundError
from volume.model import TypeRow, VolumeRow, VolumeTypeRow
from volume.service import tasks
from volume.service.scheduler import ENCRYPTING, matches
from volume.service.transaction import Transaction

DEFAULT = "__DEFAULT__"
ENCRYPTED = "__ENCRYPTED__"
"""The type of volumes that must be encrypted and name no type. It is created on first use."""
CIPHER, KEY_BITS = "aes-xts-plain64", 512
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
            if ENCRYPTED in (old["name"], values["name"]):
                raise InvalidError(f"The name {ENCRYPTED} is reserved.")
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
        defaults = first(tx)["id"], _default(tx)["id"]
        if type_id in defaults or tx.where(model.default_types, type_id=type_id):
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
    if tx.encrypts_by_default:
        _provide_encrypted(tx)


def _provide_encrypted(tx: Transaction) -> VolumeTypeRow:
    if not tx.where(TABLE, name=ENCRYPTED):
        row = OF_VOLUMES.create(tx, {"name": ENCRYPTED, "description": "Encrypted Volume Type"})
        ids = {"volume_type_id": row["id"], "encryption_id": tx.new_id()}
        method = {"provider": "atoll", "control_location": "back-end", "cipher": CIPHER}
        tx.change(TABLE, row["id"], encryption={**method, "key_size": KEY_BITS, **ids})
    return tx.where(TABLE, name=ENCRYPTED)[0]


def encrypted(tx: Transaction, name: str | None = None) -> VolumeTypeRow:
    """Return the type for a volume that must be encrypted; raises InvalidError if it is plain."""
    kind = named(tx, name)
    return _check_encrypted(kind if name or kind["encryption"] else _provide_encrypted(tx))


def _check_encrypted(kind: VolumeTypeRow) -> VolumeTypeRow:
    if not kind["encryption"]:
        raise InvalidError(f"The volume must be encrypted, and volume type {kind['name']} is not.")
    return kind


def named(tx: Transaction, name: str | None) -> VolumeTypeRow:
    """Return a volume type by name or id; without one, the project's default or the cloud's."""
    if name:
        return OF_VOLUMES.named(tx, name)
    own = tx.find(model.default_types, tx.caller.project_id)
    return tx.get(TABLE, own["type_id"], OF_VOLUMES.kind) if own else _default(tx)


def for_image(tx: Transaction, name: str) -> VolumeTypeRow:
    """Return the type that an image requests or, if the caller has no such type, the default."""
    try:
        return named(tx, name)
    except NotFoundError:
        return named(tx, None)


def of(tx: Transaction, volume: VolumeRow) -> VolumeTypeRow:
    """Return the type of a volume, whether or not the caller still has access to it."""
    return tx.get(TABLE, volume["type_id"] or "", OF_VOLUMES.kind)


def usable(tx: Transaction, kind: VolumeTypeRow) -> VolumeTypeRow:
    """Return the type; raises InvalidError if it asks for encryption that the cloud lacks."""
    if encryption := kind["encryption"]:
        if not tx.can_encrypt():
            raise InvalidError(str(unfinished(VOLUME_ENCRYPTION)))
        cipher, key_bits = encryption["cipher"] or CIPHER, int(encryption["key_size"] or 0)
        if cipher != CIPHER or key_bits > KEY_BITS:
            raise InvalidError(
                f"Volume type {kind['name']} asks for unsupported encryption. Use the cipher "
                f"{CIPHER}, and a key size of at most {KEY_BITS}."
            )
    return kind


def is_encrypted(tx: Transaction, volume: VolumeRow) -> bool:
    """Return whether a volume and its snapshots are encrypted, which only its type records."""
    return bool(of(tx, volume)["encryption"])


def specs(kind: VolumeTypeRow) -> dict[str, str | None]:
    """Return what a type requires of a back end."""
    return {**kind["extra_specs"], **(ENCRYPTING if kind["encryption"] else {})}


def is_multiattach(kind: VolumeTypeRow) -> bool:
    """Return whether servers can share the volumes of a type."""
    return matches(True, kind["extra_specs"].get("multiattach") or "")


def first(tx: Transaction) -> VolumeTypeRow:
    """Return the type that the cloud started with."""
    others = select(TABLE).where(TABLE.c.name != ENCRYPTED)
    return tx.rows(others.order_by(TABLE.c.created_at).limit(1), VolumeTypeRow)[0]


def _default(tx: Transaction) -> VolumeTypeRow:
    return _check_encrypted(named(tx, ENCRYPTED)) if tx.encrypts_by_default else first(tx)


def _sees(tx: Transaction, row: Mapping[str, Any]) -> bool:
    return tx.caller.is_admin or _is_accessible(tx, row)


def _is_accessible(tx: Transaction, row: Mapping[str, Any]) -> bool:
    return bool(row["is_public"]) or tx.caller.project_id in row.get("projects", ())
