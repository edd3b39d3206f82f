"""Generates the API's OpenAPI document; `make docs` runs this module."""

from __future__ import annotations

import json
import sys
from functools import cache
from typing import Any

from pydantic import TypeAdapter

from storage.volume.remote.protocol import OPERATIONS, PREFIX, STATUSES


@cache
def document() -> str:
    """Return the document as JSON."""
    schemas, definitions = TypeAdapter.json_schemas(
        [
            (kind, "validation", TypeAdapter(kind))
            for operation in OPERATIONS.values()
            for kind in (operation.request, operation.result)
        ],
        ref_template="#/components/schemas/{model}",
    )
    paths = {
        f"/{name}": {
            "post": {
                "operationId": name,
                "summary": operation.summary,
                "requestBody": _content(schemas[operation.request, "validation"]),
                "responses": {
                    "200": _response("Done.", result=schemas[operation.result, "validation"]),
                    "default": {"$ref": "#/components/responses/Error"},
                },
            }
        }
        for name, operation in OPERATIONS.items()
    }
    statuses = ", ".join(f"{kind.__name__} {status}" for kind, status in STATUSES.items())
    error = _response(
        f"The kind determines the status: {statuses}. After 503, repeat the request on any node.",
        error={"type": "string"},
        kind={"type": "string"},
    )
    content = {
        "openapi": "3.1.0",
        "info": {"title": "Atoll standalone volumes", "version": "1"},
        "servers": [{"url": PREFIX.rstrip("/")}],
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "schemas": definitions["$defs"],
            "responses": {"Error": error},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }
    return json.dumps(content, indent=1) + "\n"


def _content(schema: object) -> dict[str, Any]:
    return {"content": {"application/json": {"schema": schema}}}


def _response(description: str, **members: object) -> dict[str, Any]:
    schema = {"type": "object", "properties": members, "required": list(members)}
    return {"description": description, **_content(schema)}


if __name__ == "__main__":
    sys.stdout.write(document())
