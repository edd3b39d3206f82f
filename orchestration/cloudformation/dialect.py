"""CloudFormation's protocol: AWS's "query". A form comes in, and XML goes out.

`Parameters.member.1.ParameterKey=size` is the key of the first entry of a list.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from pydantic import BaseModel, ValidationError
from starlette.requests import Request
from starlette.responses import Response

from atoll.log import request_id
from atoll.web import Problem
from compute.ec2.dialect import Ec2Dialect, parameters_of
from orchestration.cloudformation.errors import CloudFormationError
from storage.s3.xml import Content, document

VERSION: Final = "2010-05-15"
NAMESPACE: Final = f"http://cloudformation.amazonaws.com/doc/{VERSION}/"
_KEPT_STATUSES: Final = frozenset((200, 401, 403, 429))
"""All other requests that are refused get 400."""


class QueryDialect(Ec2Dialect):
    """See `atoll.web.dialect.Dialect`. The form and its signature are those of EC2."""

    def read(self, model: type[BaseModel], request: Request, data: bytes) -> BaseModel:
        """Return the parameters as a model."""
        told = parameters_of(request, data).items()
        given = {name: _listed(value) for name, value in told if value != ""}  # an empty list
        if ("Tags", "") in told:  # removes all tags, whereas omitting the parameter keeps them
            given["Tags"] = []
        try:
            return model.model_validate(given)
        except ValidationError as error:
            first = error.errors(include_url=False, include_input=False)[0]
            name = ".".join(str(one + 1) if isinstance(one, int) else one for one in first["loc"])
            raise CloudFormationError("ValidationError", f"{name}: {first['msg']}") from error

    def write(self, value: object, status: int, action: str = "") -> Response:
        """Return an XML document."""
        id_ = request_id.get()
        if action:
            inner: Content = [
                (f"{action}Result", _content(value)),
                ("ResponseMetadata", [("RequestId", id_)]),
            ]
            return Response(
                document(f"{action}Response", inner, namespace=NAMESPACE), status, None, "text/xml"
            )
        is_kept = status in _KEPT_STATUSES or status >= 500
        fault: Content = [("Error", _content(value)), ("RequestId", id_)]
        data = document("ErrorResponse", fault, namespace=NAMESPACE)
        return Response(data, status if is_kept else 400, None, "text/xml")


def _listed(value: Any) -> Any:
    """Return parameters without the word that lists have around them."""
    if isinstance(value, list):
        return [_listed(one) for one in value]
    if not isinstance(value, dict):
        return value
    if value.keys() == {"member"}:
        return _listed(value["member"])
    return {name: _listed(one) for name, one in value.items()}


def _content(value: Any) -> Content:
    """Return a value as the writer of XML takes it."""
    if isinstance(value, Mapping):
        return [(name, _content(one)) for name, one in value.items()]
    if isinstance(value, list | tuple):
        return [("member", _content(one)) for one in value]
    return value  # type: ignore[no-any-return]


def error_body(problem: Problem) -> Mapping[str, object]:
    """Describe an error as CloudFormation does."""
    code = problem.code or _CODES.get(problem.kind) or _OF_STATUS.get(problem.status)
    return {
        "Type": "Sender" if problem.status < 500 else "Receiver",
        "Code": code or "ValidationError",
        "Message": problem.message,
    }


_CODES: Final = {"UnknownActionError": "InvalidAction", "StackExists": "AlreadyExistsException"}
_OF_STATUS: Final = {
    401: "InvalidClientTokenId",
    403: "AccessDenied",
    429: "Throttling",
    500: "InternalFailure",
    503: "ServiceUnavailable",
}
