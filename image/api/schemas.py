"""The JSON schemas from which glanceclient builds its models and command-line options."""

from __future__ import annotations

from functools import cache
from typing import Any, Final

from pydantic import BaseModel

from atoll.failures import NotFoundError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route
from image.api.definitions import Association, Namespace, Object, Property, Tag
from image.api.imports import TYPES
from image.facade import Images
from image.service import members, tasks
from image.service.attributes import READ_ONLY, Attributes

_TEXT: Final = {"type": "string"}
_OURS: Final = {"type": ["null", "string"], "readOnly": True}
_USUAL: Final = dict.fromkeys(("created_at", "updated_at", "self", "schema"), _OURS)


async def get_schema(_images: Images, call: Call[None]) -> ResponseBody:
    """Show the JSON schema of a kind of resource, or of a list of them."""
    name = call.request.scope["path"].partition("/schemas/")[2].rstrip("/")
    if name not in _schemas():
        raise NotFoundError("schema", name[:64])
    return _schemas()[name]


@cache
def _schemas() -> dict[str, Json]:
    own = dict.fromkeys(
        (name for name in READ_ONLY if name not in ("locations", "direct_url")), _OURS
    )
    own |= {name: {**_OURS, "type": ["null", "integer"]} for name in ("size", "virtual_size")}
    member = {"member_id": _TEXT, "image_id": _TEXT, "status": {**_TEXT, "enum": members.STATUSES}}
    task = {
        **dict.fromkeys(("id", "owner", "message", "image_id", "request_id", "user_id"), _TEXT),
        **{name: {"type": ["null", "object"]} for name in ("input", "result")},
        "type": {**_TEXT, "enum": TYPES},
        "status": {**_TEXT, "enum": tasks.STATUSES},
        "expires_at": _OURS,
    }
    schemas: dict[str, Json] = {}
    for path, name, properties in (
        ("image", "image", _properties(Attributes) | own),
        ("member", "member", member),
        ("task", "task", task),
        ("metadefs/namespace", "namespace", _properties(Namespace)),
        ("metadefs/object", "object", _properties(Object)),
        ("metadefs/property", "property", _properties(Property)),
        ("metadefs/tag", "tag", _properties(Tag)),
        ("metadefs/resource_type", "resource_type_association", _properties(Association)),
    ):
        one = schemas[path] = {"name": name, "properties": {**_USUAL, **properties}}
        many = {"type": "array", "items": one}
        if name == "property":
            many = {"type": "object", "additionalProperties": one}
        listed = {_plural(name): many, "schema": _TEXT, "first": _TEXT, "next": _TEXT}
        schemas[_plural(path)] = {"name": _plural(name), "properties": listed}
    links = {"self": "{self}", "enclosure": "{file}", "describedby": "{schema}"}
    schemas["image"]["additionalProperties"] = _TEXT
    schemas["image"]["links"] = [{"rel": rel, "href": href} for rel, href in links.items()]
    return schemas


def _plural(name: str) -> str:
    return f"{name[:-1]}ies" if name.endswith("y") else f"{name}s"


def _properties(model: type[BaseModel]) -> Json:
    """Return a model's properties without `$ref` and `anyOf`, which clients do not support."""
    root = model.model_json_schema()

    def plain(node: Any) -> Any:
        if not isinstance(node, dict):
            return node
        if "$ref" in node:
            return plain(root["$defs"][node["$ref"].rpartition("/")[2]])
        if "anyOf" in node:
            first = plain(node["anyOf"][0])
            choices = {"enum": [None, *first["enum"]]} if "enum" in first else {}
            return {**first, **choices, "type": [one["type"] for one in reversed(node["anyOf"])]}
        is_closed = ("additionalProperties", False)  # responses have more fields than requests
        return {name: plain(one) for name, one in node.items() if (name, one) != is_closed}

    return dict(plain(root["properties"]))


ROUTES = (
    Route("GET", "/v2/schemas/{name}", get_schema, "image:get_schema"),
    Route("GET", "/v2/schemas/metadefs/{name}", get_schema, "image:get_schema"),
)
