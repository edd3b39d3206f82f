"""Holds back the answer to a deletion until the deletion applies everywhere.

A client that got no answer repeats the request, and takes "not found" for success. The repetition
changes nothing, so no transaction of its own would wait for the store's grants to end.
"""

from __future__ import annotations

from dataclasses import replace
from functools import wraps
from typing import Any

from starlette.responses import Response

from atoll.failures import Failure
from atoll.web import Call, ResponseBody, Route
from identity.facade import Identity


def enforcing(route: Route[Identity, Any]) -> Route[Identity, Any]:
    """Return a route that, if it deletes, answers only once all earlier changes apply."""

    @wraps(route.handler)
    async def delete(identity: Identity, call: Call[Any]) -> ResponseBody | Response:
        try:
            result = await route.handler(identity, call)
        except Failure:  # also 403, which hides from some callers whether the thing exists
            await identity.enforce_changes()
            raise
        await identity.enforce_changes()
        return result

    return replace(route, handler=delete) if route.method == "DELETE" else route
