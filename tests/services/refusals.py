"""Walks every route of a service as those who may not use it; no service has to ask for that.

What a route needs in its path and body is made up from the table itself. Where a rule depends on
whose thing it is, the thing must be a real one: `things` has them by the names in paths.
"""

import re
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import cache
from typing import Any

from atoll.policy import parse_rule
from atoll.web import Route, Service

Ask = Callable[[Route[Any, Any], str, object], Awaitable[int]]
"""Returns the status of the answer to a method, a path and a body."""

NOTHING = "0" * 32


def guarded_routes(service: Service[Any]) -> Iterator[Route[Any, Any]]:
    """Yield the routes that need a token."""
    for route in service.routes:
        if not parse_rule(service.permissions[route.permission]).is_public:
            yield route


SHARED = ("flavor_id",)
"""Things that every project sees unless their makers say otherwise."""


def is_owned(service: Service[Any], route: Route[Any, Any]) -> bool:
    """Return whether it depends on whose thing it is, who may use a route."""
    rule = parse_rule(service.permissions[route.permission])
    scopes = {one.scope for one in rule.alternatives if one.role not in ("admin", "service")}
    is_shared = route.method == "GET" and any(f"{{{name}}}" in route.path for name in SHARED)
    return bool(scopes - {"system"}) and "" not in scopes and "{" in route.path and not is_shared


def needs_role(service: Service[Any], route: Route[Any, Any]) -> bool:
    """Return whether nobody may use a route without some role."""
    rule = parse_rule(service.permissions[route.permission])
    return all(one.role for one in rule.alternatives)


def creations(service: Service[Any]) -> Iterator[tuple[str, Route[Any, Any]]]:
    """Yield the operations that make a thing, each with the thing's name in the paths about it."""
    made = {route.path: route for route in service.routes if route.method == "POST"}
    for path in dict.fromkeys(route.path for route in service.routes):
        above, _, last = path.rpartition("/")
        if last.startswith("{") and above in made and "{" not in above:
            yield last[1:-1], made[above]


async def walk(
    service: Service[Any],
    ask: Ask,
    expected: set[int],
    *,
    things: Mapping[str, str],
    only: Callable[[Service[Any], Route[Any, Any]], bool] = lambda _service, _route: True,
) -> list[str]:
    """Return the routes that answered with another status than expected."""
    complaints = []
    for route in guarded_routes(service):
        if not only(service, route):
            continue
        path = re.sub(r"{(\w+)}", lambda match: things.get(match[1], NOTHING), route.path)
        if service.dialect.is_signed:  # the form names the action, and so may the query
            path += f"?Action={route.action}"
        body = None if route.body is None else example_of(route.body)
        status = await ask(route, path, body)
        if status not in expected:
            complaints.append(f"{status} {route.method} {route.path}")
    return complaints


@cache
def example_of(model: Any) -> Any:
    """Return the smallest body that fits a model. Callers must not change it."""
    return example(model.model_json_schema())


def example(schema: Mapping[str, Any], root: Mapping[str, Any] | None = None) -> Any:
    """Return the smallest value that fits a JSON schema of pydantic's."""
    root = root or schema
    if "$ref" in schema:
        return example(root["$defs"][schema["$ref"].rpartition("/")[2]], root)
    for choice in ("anyOf", "oneOf", "allOf"):
        if choice in schema:
            return example(schema[choice][0], root)
    if "const" in schema or "enum" in schema:
        return schema.get("const", schema.get("enum", [None])[0])
    match schema.get("type"):
        case "object":
            properties = schema.get("properties", {})
            names = schema.get("required") or list(properties)[:1]
            if not names and schema.get("minProperties"):
                named = schema.get("patternProperties") or {"": schema["additionalProperties"]}
                (values,) = named.values()
                return {"x": example(values, root)}
            return {name: example(properties[name], root) for name in names}
        case "array":
            return [example(schema["items"], root)] * schema.get("minItems", 0)
        case "string" if re.search(schema.get("pattern", "^$"), NOTHING):
            return NOTHING  # an id
        case "string":
            return "x" * max(1, schema.get("minLength", 1))
        case "integer" | "number":
            return schema.get("minimum", 1)
        case "boolean":
            return False
        case _:
            return None
