"""EC2's protocol: a form with dotted names comes in, XML goes out.

`Filter.1.Name=vpc-id&Filter.1.Value.1=vpc-17` is a list of one filter, which has a list of values.
In XML, the members of a list are elements called `item`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final
from urllib.parse import parse_qsl

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails
from starlette.requests import Request
from starlette.responses import Response

from compute.ec2.errors import Ec2Error, invalid_value
from storage.s3.xml import Content, document

VERSION: Final = "2016-11-15"
NAMESPACE: Final = f"http://ec2.amazonaws.com/doc/{VERSION}/"
FIELDS_MAX: Final = 5000
DEPTH_MAX: Final = 8
INDEX_DIGITS_MAX: Final = 6
_OF_PROTOCOL: Final = ("Action", "Version", "AWSAccessKeyId", "Timestamp", "Expires")
_KEPT_STATUSES: Final = (200, 401, 403, 412)
"""All other requests that are refused get 400."""


class Ec2Dialect:
    """See `atoll.web.dialect.Dialect`."""

    media_type = "application/x-www-form-urlencoded"
    is_signed = True

    def method(self, method: str) -> str:
        """Return POST: GET does the same, with the form in the query."""
        return "POST" if method == "GET" else method

    def action(self, request: Request, data: bytes) -> str:
        """Return the parameter Action."""
        action = dict(_pairs(request, data)).get("Action")
        if not action:
            raise Ec2Error("MissingAction", "The request must contain the parameter Action.")
        return action

    def read(self, model: type[BaseModel], request: Request, data: bytes) -> BaseModel:
        """Return the parameters as a model."""
        try:
            return model.model_validate(parameters_of(request, data))
        except ValidationError as error:
            raise explain(error.errors(include_url=False)[0]) from error

    def write(self, value: object, status: int, action: str = "") -> Response:
        """Return an XML document."""
        is_kept = status in _KEPT_STATUSES or status >= 500
        root, namespace = (f"{action}Response", NAMESPACE) if action else ("Response", "")
        data = document(root, _content(value), namespace=namespace)
        return Response(data, status if is_kept else 400, media_type="text/xml")


def parameters_of(request: Request, data: bytes) -> dict[str, Any]:
    """Return the parameters of an action, without those of the protocol."""
    pairs = _pairs(request, data)
    return tree(pair for pair in pairs if pair[0] not in _OF_PROTOCOL and "X-Amz-" not in pair[0])


def _pairs(request: Request, data: bytes) -> list[tuple[str, str]]:
    """Return names and values, from the query and the body.

    Raises:
        Refusal: they are no form.
    """
    parts = (request.scope["query_string"], data)
    if any(part.count(b"&") >= FIELDS_MAX for part in parts):
        raise Ec2Error(
            "MalformedQueryString", f"The request has more than {FIELDS_MAX} parameters."
        )
    try:
        return [
            pair
            for part in parts
            for pair in parse_qsl(part.decode("ascii"), keep_blank_values=True, errors="strict")
        ]
    except ValueError as error:  # no ASCII, or no UTF-8
        raise Ec2Error("MalformedQueryString", f"The request is no form: {error}.") from error


def tree(pairs: Iterable[tuple[str, str]]) -> dict[str, Any]:
    """Return parameters as nested mappings and lists.

    Raises:
        Refusal: a name occurs twice, or names both a value and what contains values.
    """
    root: dict[str, Any] = {}
    for name, value in pairs:
        *outer, last = name.split(".")
        if len(outer) > DEPTH_MAX:
            told = f"The parameter {name[:100]} is nested more than {DEPTH_MAX} levels deep."
            raise Ec2Error("InvalidParameterCombination", told)
        place: Any = root
        for part in outer:
            place = place.setdefault(part, {}) if isinstance(place, dict) else None
        if not isinstance(place, dict) or last in place:
            told = f"The parameter {name[:100]} contradicts another one."
            raise Ec2Error("InvalidParameterCombination", told)
        place[last] = value
    return {name: _listed(value) for name, value in root.items()}


def _listed(value: Any) -> Any:
    """Return a value with lists in the place of mappings with numbers as names."""
    if not isinstance(value, dict):
        return value
    inner = {name: _listed(one) for name, one in value.items()}
    if all(_is_index(name) for name in inner):
        return [inner[name] for name in sorted(inner, key=int)]
    return inner


def _is_index(name: str) -> bool:
    return name.isascii() and name.isdigit() and len(name) <= INDEX_DIGITS_MAX


def explain(error: ErrorDetails) -> Ec2Error:
    """Return the refusal of a parameter that does not fit."""
    parts = [str(part + 1) if isinstance(part, int) else part for part in error["loc"]]
    name = ".".join(parts)
    if error["type"] == "missing":
        return Ec2Error("MissingParameter", f"The request must contain the parameter {name}")
    if error["type"] == "extra_forbidden":
        return Ec2Error("UnknownParameter", f"The parameter {name} is not supported here.")
    shown = error["input"] if isinstance(error["input"], str) else "a list or structure"
    return invalid_value(shown, name, f"{error['msg']}.")


def _content(value: Any) -> Content:
    """Return a value as the writer of XML takes it, without what is only for us (`_name`)."""
    if isinstance(value, Mapping):
        return [(name, _content(one)) for name, one in value.items() if name[0] != "_"]
    if isinstance(value, list | tuple):
        return [("item", _content(one)) for one in value]
    return value  # type: ignore[no-any-return]
