"""Types and their specs, which are the same for volumes and for groups but for their names."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from pydantic import AliasChoices, Field, RootModel

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route, enclosed
from volume.api.bodies import Metadata, Name, Open, OptionalText, merged
from volume.api.calls import operation, told, transaction
from volume.api.listing import Lister
from volume.errors import MissingError
from volume.facade import Volumes
from volume.service import types
from volume.service.transaction import Transaction
from volume.service.types import Types

_ACCESS = "os-volume-type-access:is_public"


class NewType(Open):
    """A new type."""

    name: Name
    description: OptionalText = None
    is_public: bool = Field(default=True, alias="os-volume-type-access:is_public")
    extra_specs: Metadata | None = Field(
        default=None, validation_alias=AliasChoices("extra_specs", "group_specs")
    )


class TypeChanges(Open):
    """What of a type can be changed."""

    name: Name | None = None
    description: OptionalText = None
    is_public: bool | None = Field(default=None, alias="os-volume-type-access:is_public")


class Spec(RootModel[Metadata]):
    """One spec."""


@dataclass(frozen=True, slots=True)
class _Operations:
    """The operations on one kind of types; `name` and `specs` are members of their bodies."""

    kinds: Types
    name: str
    specs: str

    def find(self, tx: Transaction, call: Call[None]) -> ResponseBody:
        """List types."""
        asked = call.query.get("is_public", "").lower()
        is_public = None if asked == "none" else not asked or call.query.flag("is_public")
        table, seen = self.kinds.table, self.kinds.seen(tx, is_public=is_public)
        lister = Lister(f"{self.name}s", table, ("name", "extra_specs"), ("is_public",))
        only = table.c.id.in_([one["id"] for one in seen])
        return lister.answer(tx, call, lambda row: self._show(tx, row), only)

    def create(self, tx: Transaction, call: Call[Any]) -> ResponseBody:
        """Create a type."""
        shown = self._show(tx, self.kinds.create(tx, told(call).model_dump(exclude_none=True)))
        shown.pop("qos_specs_id", None)
        return {self.name: shown}

    def get(self, tx: Transaction, call: Call[None]) -> ResponseBody:
        """Show a type; `default` is that of volumes that ask for none."""
        is_default = call.path["type_id"] == "default" and self.kinds is types.OF_VOLUMES
        row = types.named(tx, None) if is_default else self._row(tx, call)
        return {self.name: self._show(tx, row)}

    def update(self, tx: Transaction, call: Call[Any]) -> ResponseBody:
        """Change a type."""
        if not (changes := told(call).model_dump(exclude_none=True)):
            raise InvalidError("Specify a name, description, is_public or a combination thereof.")
        return {self.name: self._brief(self.kinds.change(tx, call.path["type_id"], **changes))}

    def delete(self, tx: Transaction, call: Call[None]) -> None:
        """Delete a type."""
        self.kinds.delete(tx, call.path["type_id"])

    def list_specs(self, tx: Transaction, call: Call[None]) -> ResponseBody:
        """List the specs of a type."""
        return {self.specs: self._row(tx, call)["extra_specs"]}

    def add_specs(self, tx: Transaction, call: Call[Any]) -> ResponseBody:
        """Add specs to a type."""
        return {self.specs: self._add(tx, call, told(call))}

    def get_spec(self, tx: Transaction, call: Call[None]) -> ResponseBody:
        """Show a spec of a type."""
        return {call.path["key"]: self._take(self._row(tx, call), call.path["key"])}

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
        one, may = f"{path}/{{type_id}}", "update_type"
        specs = f"{one}/{self.specs}"
        for name, function, permission, body, status in (
            (f"GET {path}", self.find, "list_types", None, 200),
            (f"POST {path}", self.create, "create_type", enclosed(self.name, NewType), created),
            (f"GET {one}", self.get, "get_type", None, 200),
            (f"PUT {one}", self.update, may, enclosed(self.name, TypeChanges), 200),
            (f"DELETE {one}", self.delete, "delete_type", None, 202),
            (f"GET {specs}", self.list_specs, "get_type", None, 200),
            (f"POST {specs}", self.add_specs, may, enclosed(self.specs, Metadata), created),
            (f"GET {specs}/{{key}}", self.get_spec, "get_type", None, 200),
            (f"PUT {specs}/{{key}}", self.set_spec, may, Spec, 200),
            (f"DELETE {specs}/{{key}}", self.delete_spec, may, None, 202),
        ):
            yield operation(name, transaction(function), permission, body, status, minor)

    def _row(self, tx: Transaction, call: Call[Any]) -> Json:
        return self.kinds.get(tx, call.path["type_id"])

    def _brief(self, row: Json) -> Json:
        shown = {name: row[name] for name in ("id", "name", "description", "is_public")}
        return shown | {self.specs: row["extra_specs"]}

    def _show(self, tx: Transaction, row: Json) -> Json:
        if self.kinds is types.OF_GROUPS:
            return self._brief(row)
        limited = {"qos_specs_id": row["qos_id"] or None} if tx.caller.is_admin else {}
        return self._brief(row) | {_ACCESS: row["is_public"]} | limited

    def _add(self, tx: Transaction, call: Call[Any], specs: dict[str, str]) -> dict[str, str]:
        row = self._row(tx, call)
        self.kinds.change(tx, row["id"], extra_specs=merged(row["extra_specs"], specs))
        return specs

    def _take(self, row: Json, key: str) -> object:
        if key not in row["extra_specs"]:
            raise MissingError(f"{self.kinds.kind} {row['id']}: spec", key)
        return row["extra_specs"].pop(key)


ROUTES = (
    *_Operations(types.OF_VOLUMES, "volume_type", "extra_specs").routes("types", 200, 0),
    *_Operations(types.OF_GROUPS, "group_type", "group_specs").routes("group_types", 202, 11),
)
