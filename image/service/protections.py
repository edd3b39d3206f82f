"""Property protections: the operator's rules for which roles may read and change properties."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Literal, TypeAlias

from atoll.failures import ForbiddenError
from image.service.attributes import properties_of
from image.settings import PropertyRule

Operation: TypeAlias = Literal["create", "read", "update", "delete"]


@dataclass(frozen=True, slots=True)
class Protections:
    """The rules as they apply to a set of roles. Every operation also requires "read"."""

    rules: Sequence[PropertyRule]
    roles: Set[str]

    def check(self, operation: Operation, name: str) -> None:
        """Raise ForbiddenError unless the roles allow an operation on a property."""
        if not (self._allows("read", name) and self._allows(operation, name)):
            raise ForbiddenError(f"You are not permitted to {operation} the property '{name}'.")

    def check_change(self, old: Mapping[str, Any], new: Mapping[str, Any]) -> None:
        """Raise ForbiddenError unless the roles allow all changes from `old` to `new`."""
        before, after = properties_of(old), properties_of(new)
        for name in before.keys() - after.keys():
            self.check("delete", name)
        for name, value in after.items():
            if name not in before or before[name] != value:
                self.check("update" if name in before else "create", name)

    def split(self, image: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
        """Split an image's attributes into the readable and the unreadable ones."""
        seen, names = dict(image), properties_of(image) if self.rules else ()
        return seen, {name: seen.pop(name) for name in names if not self._allows("read", name)}

    def _allows(self, operation: Operation, name: str) -> bool:
        rule = next((one for one in self.rules if fnmatchcase(name, one.names)), PropertyRule())
        roles = getattr(rule, operation)
        return roles is None or not self.roles.isdisjoint(roles)
