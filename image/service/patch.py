"""Applies the subset of JSON Patch (RFC 6902) that the Images API supports."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from atoll.failures import ConflictError, ForbiddenError, InvalidError
from image.service.attributes import Attributes, check_names

MEDIA_TYPES: Final = (
    "application/openstack-images-v2.1-json-patch",
    "application/openstack-images-v2.0-json-patch",
)
CHANGES_MAX: Final = 1000
_OWN: Final = frozenset(Attributes.model_fields)
_WRONG_TILDE: Final = re.compile(r"~(?![01])")


def apply(image: Mapping[str, Any], changes: object) -> dict[str, Any]:
    """Return an image's settable attributes, after applying the changes in a request body.

    Raises:
        InvalidError: a change is malformed.
        ForbiddenError: it targets an attribute that clients may not change.
        ConflictError: it targets a property that does not exist.
    """
    if not isinstance(changes, list) or len(changes) > CHANGES_MAX:
        raise InvalidError(f"The body must be a list of at most {CHANGES_MAX} changes.")
    changed = dict(image)
    for change in changes:
        _apply_one(changed, change)
    return changed


def _apply_one(image: dict[str, Any], change: object) -> None:
    if not isinstance(change, dict):
        raise InvalidError("A change must be an object.")
    operation, path = _operation(change)
    name, *rest = path
    check_names((name,))
    if name == "id":
        raise ForbiddenError("Attribute 'id' is read-only.")
    if rest:
        _change_tags(image, name, rest, operation, change)
        return
    if operation == "remove":
        if name in _OWN:
            raise ForbiddenError(f"Property {name} may not be removed.")
        if name not in image:
            raise ConflictError(f"Property {name} does not exist.")
        del image[name]
        return
    if "value" not in change:
        raise InvalidError(f"A change with 'op' {operation!r} needs a 'value'.")
    if operation == "replace" and name not in _OWN and name not in image:
        raise ConflictError(f"Property {name} does not exist.")
    image[name] = change["value"]


def _change_tags(
    image: dict[str, Any], name: str, rest: list[str], operation: str, change: Mapping[str, Any]
) -> None:
    """Append a tag, which is the only operation with a path of two segments."""
    if name != "tags" or len(rest) != 1 or operation != "add" or rest[0] != "-":
        raise InvalidError(f"Invalid JSON pointer for this resource: '/{name}/{'/'.join(rest)}'.")
    if not isinstance(image["tags"], list):
        raise InvalidError("The tags must be a list.")
    image["tags"] = [*image["tags"], change.get("value")]


def _operation(change: Mapping[str, Any]) -> tuple[str, list[str]]:
    """Return a change's operation and path. In version 2.0, the operation is the path's key."""
    if "op" in change:
        operation, pointer = change["op"], change.get("path")
    else:
        names = [name for name in ("add", "replace", "remove") if name in change]
        if len(names) != 1:
            raise InvalidError("A change names one operation: add, replace or remove.")
        operation, pointer = names[0], change[names[0]]
    if operation not in ("add", "replace", "remove"):
        raise InvalidError("Operations must be one of: add, replace, remove.")
    if not isinstance(pointer, str) or not pointer.startswith("/") or pointer.endswith("/"):
        raise InvalidError("The path of a change begins with '/' and names an attribute.")
    if _WRONG_TILDE.search(pointer):
        raise InvalidError("The path of a change has a '~' that is not part of '~0' or '~1'.")
    parts = pointer[1:].split("/")
    return operation, [part.replace("~1", "/").replace("~0", "~") for part in parts]
