"""Finds the operation of a request, and the operation's handler."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple, TypeAlias

from storage.s3.errors import S3Error
from storage.s3.operations import OPERATIONS, SUBRESOURCES, Level, Operation, Variant
from storage.s3.parameters import Parameters
from storage.s3.request import Request
from storage.s3.response import Response

Handler: TypeAlias = Callable[[Request], Awaitable[Response | None]]
"""Answers a request. It returns None if it has sent the response itself."""


class Route(NamedTuple):
    """An operation and its handler, which is None if the operation is not implemented."""

    operation: Operation
    handler: Handler | None


class Routes:
    """All routes.

    Args:
        handlers: name of an operation → its handler.

    Attributes:
        handlers: the given handlers.

    Raises:
        ValueError: a handler's operation does not exist.
    """

    def __init__(self, handlers: Mapping[str, Handler]) -> None:
        unknown = handlers.keys() - {operation.name for operation in OPERATIONS}
        if unknown:
            raise ValueError(f"there is no operation {min(unknown)}")
        self.handlers = handlers
        self._routes: dict[tuple[str, Level, str], list[Route]] = {}
        for operation in sorted(OPERATIONS, key=lambda one: one.variant is Variant.PLAIN):
            selector = operation.method, operation.level, operation.subresource
            route = Route(operation, handlers.get(operation.name))
            self._routes.setdefault(selector, []).append(route)

    def find(self, request: Request) -> Route:
        """Return a request's route.

        Raises:
            S3Error: InvalidArgument for more than one sub-resource, MethodNotAllowed, or
                NotImplemented for a sub-resource that does not exist at this level.
        """
        method, level, parameters = request.method, request.address.level, request.parameters
        subresource = _subresource(parameters) if parameters and method != "OPTIONS" else ""
        routes = self._routes.get((method, level, subresource))
        if routes is None:
            if subresource and not self.methods(level, subresource):
                raise S3Error("NotImplemented")
            resource_type = subresource.upper() or level.name
            raise S3Error("MethodNotAllowed", Method=method, ResourceType=resource_type)
        for route in routes[:-1]:
            if _selects(request, route.operation.variant):
                return route
        return routes[-1]  # the plain variant, if there are several

    def methods(self, level: Level, subresource: str) -> list[str]:
        """Return the methods that a sub-resource supports at a level."""
        return [
            operation.method
            for operation in OPERATIONS
            if operation.level is level and operation.subresource == subresource
        ]


def _selects(request: Request, variant: Variant) -> bool:
    if variant is Variant.COPY:
        return b"x-amz-copy-source" in request.headers
    parameters = request.parameters
    if variant is Variant.V2:
        return parameters.get("list-type") == "2"
    if variant is Variant.EVENTS:
        return "events" in parameters
    return variant is Variant.PLAIN or "id" in parameters or "annotationName" in parameters


def _subresource(parameters: Parameters) -> str:
    """Return the sub-resource in a query string; empty if there is none.

    Raises:
        S3Error: InvalidArgument, there are several.
    """
    named = sorted(SUBRESOURCES & parameters.names())
    if len(named) > 1:
        message = f"Conflicting query string parameters: {', '.join(named)}"
        raise S3Error("InvalidArgument", message, ArgumentName="ResourceType")
    return named[0] if named else ""
