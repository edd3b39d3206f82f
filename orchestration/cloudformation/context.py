"""The context of a CloudFormation request, and the routes that provide it to handlers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, TypeAlias, TypeVar
from urllib.parse import unquote, urlsplit

from atoll.text_files import decode_text
from atoll.web import Call, ResponseBody, Route
from orchestration.cloudformation.errors import CloudFormationError, missing
from orchestration.cloudformation.forms import Form, Parameter, Template
from orchestration.engine.client import ServiceClient
from orchestration.engine.store import StoreClient
from orchestration.errors import EntityNotFound
from orchestration.facade import Orchestration
from orchestration.model import StackRow, StackSummaryRow
from orchestration.resources.resource_type import RefusedError
from orchestration.service import stacks
from orchestration.service.trusts import rights_of_caller
from orchestration.template.design import StackIdentity, StackInputs
from orchestration.template.secrecy import HIDDEN
from orchestration.template.template import parse

F = TypeVar("F", bound=Form)
ActionResult: TypeAlias = Mapping[str, Any]
TOKEN_MAX = 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """The caller's project, which CloudFormation treats as an account.

    Attributes:
        client: calls other services with the caller's rights.
    """

    state: Orchestration
    client: ServiceClient
    project_id: str

    async def heat(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> Any:
        """Call Heat's API at a path relative to the project's URL, and return the JSON body.

        Raises:
            CloudFormationError: Heat's API rejected the request.
        """
        target = f"/v1/{self.project_id}/{path}"
        try:
            return await self.client.request("orchestration", method, target, body, headers)
        except RefusedError as error:
            if error.status == 409 and method == "POST":
                raise CloudFormationError("AlreadyExistsException", str(error)) from error
            raise CloudFormationError("ValidationError", str(error)) from error

    async def find(self, named: str) -> StackRow:
        """Return a stack by its name, id or ARN.

        Raises:
            CloudFormationError: the stack does not exist.
        """
        identity = named.rpartition("/")[2]
        try:
            return await self.state.read(stacks.find, self.project_id, identity)
        except EntityNotFound as error:
            raise missing(named) from error

    async def inputs(self, stack: StackRow) -> StackInputs:
        """Return a stack's desired template, files and parameters."""
        inputs = await self.state.read(stacks.inputs_of, stack)
        if inputs is None:
            raise missing(stack["name"])
        return inputs

    async def template(self, params: Template, former: StackInputs | None = None) -> Any:
        """Return the request's template: its body, the object at its URL, or the previous template.

        Raises:
            CloudFormationError: the request has no template, or the URL cannot be read.
        """
        if params.template_body is not None:
            return params.template_body
        if params.template_url is not None:
            return await self._read(params.template_url)
        if former is None:
            raise CloudFormationError(
                "ValidationError", "Either Template URL or Template Body must be specified."
            )
        return former.template

    async def _read(self, url: str) -> str:
        """Download a template from this cloud's object store; other hosts are never contacted."""
        clients, world = self.state.clients, self.state.world
        origin = clients.store_url
        if urlsplit(url).netloc != urlsplit(origin).netloc:
            raise CloudFormationError(
                "ValidationError", f"TemplateURL must point to this cloud's object store, {origin}."
            )
        store = StoreClient(world, self.state.config, origin, clients.region, self.client)
        try:
            answer = await store.s3("GET", unquote(urlsplit(url).path).lstrip("/"))
        except RefusedError as error:
            raise CloudFormationError("ValidationError", f"S3 error: {error}") from error
        if answer.status == 404:
            raise CloudFormationError(
                "ValidationError", "S3 error: The specified key does not exist."
            )
        return decode_text(answer.body)


def stack_arn(stack: StackSummaryRow) -> str:
    """Return a stack's ARN, which is its `StackId`."""
    return StackIdentity(name=stack["name"], id=stack["id"], project_id=stack["project_id"]).arn


def values(parameters: list[Parameter], former: StackInputs | None) -> dict[str, Any]:
    """Return the request's parameter values, resolving `UsePreviousValue` and masked values."""
    resolved, old = {}, None
    for parameter in parameters:
        name = parameter.parameter_key
        if not parameter.use_previous_value and parameter.parameter_value != HIDDEN:
            resolved[name] = parameter.parameter_value
        elif former is None:
            continue
        elif name in former.parameters:
            resolved[name] = former.parameters[name]
        elif name in former.defaults:
            resolved[name] = former.defaults[name]
        elif declared := (old := old or parse(former.template)).parameters.get(name):
            resolved[name] = declared.default  # the new template may have another default
    return resolved


Handler: TypeAlias = Callable[[Account, F], Awaitable[ActionResult]]


def reads(action: str, function: Handler[F], model: type[F]) -> Route[Orchestration, F]:
    """Return the route of a read-only action."""
    return _route(action, function, model, is_change=False)


def changes(action: str, function: Handler[F], model: type[F]) -> Route[Orchestration, F]:
    """Return the route of a mutating action."""
    return _route(action, function, model, is_change=True)


def _route(
    action: str, function: Handler[F], model: type[F], *, is_change: bool
) -> Route[Orchestration, F]:
    async def handler(state: Orchestration, call: Call[Any]) -> ResponseBody:
        project_id, clients = call.own_project(), state.clients
        client = ServiceClient(clients.identity, clients.operations, rights_of_caller(call.caller))
        return await function(Account(state=state, client=client, project_id=project_id), call.body)

    handler.__name__, handler.__doc__ = function.__name__, function.__doc__
    permission = f"cloudformation:{function.__name__}"
    return Route("POST", "/", handler, permission, body=model, action=action, is_change=is_change)
