"""The API of volume types and group types, which differ only in the names in their bodies."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Generic

from pydantic import AliasChoices, Field, RootModel

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route, enclosed
from volume.api.bodies import Metadata, Name, Open, OptionalText, merged
from volume.api.calls import body_of, operation, pick, transaction
from volume.api.listing import Lister, dictionary
from volume.errors import NotFoundError
from volume.facade import Volumes
from volume.model import TypeRow
from volume.service import types
from volume.service.transaction import Transaction
from volume.service.types import Types, TypeT

_ACCESS = "os-volume-type-access:is_public"
_ZONES = "RESKEY:availability_zones"
_FOR_MEMBERS = (_ZONES, "multiattach", "replication_enabled")
"""The specs that everybody sees. The others describe back ends, and may hold a vendor's account."""


class NewType(Open):
    """A new type."""

    name: Name
    description: OptionalText = None
    is_public: bool = Field(default=True, alias="os-volume-type-access:is_public")
    extra_specs: Metadata | None = Field(
        default=None, validation_alias=AliasChoices("extra_specs", "group_specs")
    )


class TypeChanges(Open):
    """The changeable attributes of a type."""

    name: Name | None = None
    description: OptionalText = None
    is_public: bool | None = Field(default=None, alias="os-volume-type-access:is_public")


class Spec(RootModel[Metadata]):
    """A request body with one extra spec or group spec."""


def _specs(tx: Transaction, row: TypeRow) -> dict[str, str | None]:
    """Return the specs of a type that the caller may see."""
    specs = row["extra_specs"]
    return {key: specs[key] for key in specs if tx.caller.is_admin or key in _FOR_MEMBERS}


def _has(specs: dict[str, str | None], required: dict[str, str]) -> bool:
    """Return whether specs match a filter. A zone matches every list of zones that contains it."""
    return all(
        key in specs and (value in (specs[key] or "") if key == _ZONES else value == specs[key])
        for key, value in required.items()
    )


@dataclass(frozen=True, slots=True)
class _Operations(Generic[TypeT]):
    """The handlers for volume types or group types. `name` and `specs` are keys of their bodies."""

    kinds: Types[TypeT]
    name: str
    specs: str

    def find(self, tx: Transaction, call: Call[None]) -> ResponseBody:
        """List types."""
        requested = call.query.get("is_public", "").lower()
        is_public = None if requested == "none" else not requested or call.query.flag("is_public")
        table, required = self.kinds.table, dictionary(call, "extra_specs")
        lister = Lister(
            f"{self.name}s",
            table,
            ("name",),
            also=("is_public", "extra_specs"),
            admin_filters=("description",),
            refuses_since=52,
        )
        rows = self.kinds.visible(tx, is_public=is_public)
        only = table.c.id.in_([row["id"] for row in rows if _has(_specs(tx, row), required)])
        return lister.answer(tx, call, lambda row: self._show(tx, row), only)

    def create(self, tx: Transaction, call: Call[Any]) -> ResponseBody:
        """Create a type."""
        view = self._show(tx, self.kinds.create(tx, body_of(call).model_dump(exclude_none=True)))
        view.pop("qos_specs_id", None)
        return {self.name: view}

    def get(self, tx: Transaction, call: Call[None]) -> ResponseBody:
        """Show a type. The id `default` selects the default volume type."""
        is_default = (
            call.path["type_id"] == "default" and self.kinds.table is types.OF_VOLUMES.table
        )
        row = types.named(tx, None) if is_default else self._row(tx, call)
        return {self.name: self._show(tx, row)}

    def update(self, tx: Transaction, call: Call[Any]) -> ResponseBody:
        """Change a type."""
        if not (changes := body_of(call).model_dump(exclude_none=True)):
            raise InvalidError("Specify a name, description, is_public or a combination thereof.")
        return {self.name: self._brief(tx, self.kinds.change(tx, call.path["type_id"], **changes))}

    def delete(self, tx: Transaction, call: Call[None]) -> None:
        """Delete a type."""
        self.kinds.delete(tx, call.path["type_id"])

    def list_specs(self, tx: Transaction, call: Call[None]) -> ResponseBody:
        """List the specs of a type."""
        return {self.specs: _specs(tx, self._row(tx, call))}

    def add_specs(self, tx: Transaction, call: Call[Any]) -> ResponseBody:
        """Add specs to a type."""
        return {self.specs: self._add(tx, call, body_of(call))}

    def get_spec(self, tx: Transaction, call: Call[None]) -> ResponseBody:
        """Show a spec of a type."""
        row = self._row(tx, call)
        row["extra_specs"] = _specs(tx, row)
        return {call.path["key"]: self._take(row, call.path["key"])}

    def set_spec(self, tx: Transaction, call: Call[Spec]) -> ResponseBody:
        """Set a spec of a type."""
        if list(call.body.root) != [call.path["key"]]:
            raise InvalidError("Request body and URI mismatch.")
        return self._add(tx, call, call.body.root)

    def delete_spec(self, tx: Transaction, call: Call[None]) -> None:
        """Delete a spec of a type."""
        self._take(row := self._row(tx, call), call.path["key"])
        self.kinds.change(tx, row["id"], extra_specs=row["extra_specs"])

    def routes(self, path: str, created: int, minor: int) -> Iterator[Route[Volumes, Any]]:
        one, update = f"{path}/{{type_id}}", "update_type"
        specs = f"{one}/{self.specs}"
        for name, function, permission, body, status in (
            (f"GET {path}", self.find, "list_types", None, 200),
            (f"POST {path}", self.create, "create_type", enclosed(self.name, NewType), created),
            (f"GET {one}", self.get, "get_type", None, 200),
            (f"PUT {one}", self.update, update, enclosed(self.name, TypeChanges), 200),
            (f"DELETE {one}", self.delete, "delete_type", None, 202),
            (f"GET {specs}", self.list_specs, "get_type", None, 200),
            (f"POST {specs}", self.add_specs, update, enclosed(self.specs, Metadata), created),
            (f"GET {specs}/{{key}}", self.get_spec, "get_type", None, 200),
            (f"PUT {specs}/{{key}}", self.set_spec, update, Spec, 200),
            (f"DELETE {specs}/{{key}}", self.delete_spec, update, None, 202),
        ):
            yield operation(name, transaction(function), permission, body, status, minor)

    def _row(self, tx: Transaction, call: Call[Any]) -> TypeRow:
        return self.kinds.get(tx, call.path["type_id"])

    def _brief(self, tx: Transaction, row: TypeRow) -> Json:
        view = pick(row, "id", "name", "description", "is_public")
        return view | {self.specs: _specs(tx, row)}

    def _show(self, tx: Transaction, row: TypeRow) -> Json:
        if self.kinds.table is types.OF_GROUPS.table:
            return self._brief(tx, row)
        limited = {"qos_specs_id": row.get("qos_id") or None} if tx.caller.is_admin else {}
        return self._brief(tx, row) | {_ACCESS: row["is_public"]} | limited

    def _add(self, tx: Transaction, call: Call[Any], specs: dict[str, str]) -> dict[str, str]:
        row = self._row(tx, call)
        self.kinds.change(tx, row["id"], extra_specs=merged(row["extra_specs"], specs))
        return specs

    def _take(self, row: TypeRow, key: str) -> object:
        if key not in row["extra_specs"]:
            raise NotFoundError(f"{self.kinds.kind} {row['id']}: spec", key)
        return row["extra_specs"].pop(key)


ROUTES = (
    *_Operations(types.OF_VOLUMES, "volume_type", "extra_specs").routes("types", 200, 0),
    *_Operations(types.OF_GROUPS, "group_type", "group_specs").routes("group_types", 202, 11),
)
