"""How a service writes requests and responses: in JSON, unless it declares a dialect of its own.

The chassis asks the dialect for the operation that a request names and for its arguments, and has
it encode results and errors. Everything else is the same for all services.
"""

from __future__ import annotations

from typing import Any, Protocol

from pydantic import BaseModel, ValidationError
from pydantic_core import from_json, to_json
from starlette.requests import Request
from starlette.responses import Response

from atoll.json_input import check_json
from atoll.web.errors import HttpError, explain


class Dialect(Protocol):
    """The format of requests and responses.

    Attributes:
        is_signed: whether callers sign requests. The signature covers the body, so the body is read
            before the caller is known.
    """

    @property
    def media_type(self) -> str:
        """See above."""

    @property
    def is_signed(self) -> bool:
        """See above."""

    def method(self, method: str) -> str:
        """Return the HTTP method under which the table of routes has a request's operation."""

    def action(self, request: Request, data: bytes) -> str:
        """Return the name of the requested action, for operations that share a path.

        Raises:
            HttpError: the request names none.
        """

    def read(self, model: type[BaseModel], request: Request, data: bytes) -> BaseModel:
        """Return the arguments of a request.

        Raises:
            HttpError: they do not fit the model.
        """

    def write(self, value: object, status: int, action: str = "") -> Response:
        """Encode a result, or an error, which has no action."""


class JsonDialect:
    """JSON in both directions. An action is the body's only member."""

    media_type = "application/json"
    is_signed = False

    def method(self, method: str) -> str:
        """Return the method; GET also answers HEAD."""
        return "GET" if method == "HEAD" else method

    def action(self, _request: Request, data: bytes) -> str:
        """Return the name of the body's only member."""
        actions = _members(data)
        if len(actions) != 1:
            raise HttpError(400, "The body must have one member, which names the action.")
        return actions[0]

    def read(self, model: type[BaseModel], _request: Request, data: bytes) -> BaseModel:
        """Return the body as a model."""
        check_json(data)
        try:
            return model.model_validate_json(data or b"{}")
        except ValidationError as error:
            raise HttpError(400, explain(error)) from error

    def write(self, value: object, status: int, _action: str = "") -> Response:
        """Encode a value; None is a response without a body."""
        if value is None:
            return Response(status_code=204 if status == 200 else status)
        # Database rows are mappings, but not dictionaries. JSON has no infinity.
        data = to_json(value, fallback=dict, inf_nan_mode="null")
        return Response(data, status, media_type=self.media_type)


JSON = JsonDialect()


def _members(data: bytes) -> list[str]:
    """Return the names of a JSON object's members; empty if it is not an object."""
    check_json(data)
    try:
        document: Any = from_json(data)
    except ValueError:
        return []
    return list(document) if isinstance(document, dict) else []
