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
from orchestration.engine.client import Asker
from orchestration.engine.store import StoreClient
from orchestration.errors import EntityNotFound
from orchestration.facade import Orchestration
from orchestration.model import StackRow, StackSummaryRow
from orchestration.resources.resource_type import RefusedError
from orchestration.service import stacks
from orchestration.service.trusts import held_by
from orchestration.template.design import Facts, Given
from orchestration.template.secrecy import HIDDEN
from orchestration.template.template import parse

F = TypeVar("F", bound=Form)
Answer: TypeAlias = Mapping[str, Any]
TOKEN_MAX = 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """The caller's project, which CloudFormation treats as an account.

    Attributes:
        client: calls other services with the caller's rights.
    """

    state: Orchestration
    asker: Asker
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
            return await self.asker.ask("orchestration", method, target, body, headers)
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

    async def given(self, stack: StackRow) -> Given:
        """Return a stack's desired template, files and parameters."""
        given = await self.state.read(stacks.given_of, stack)
        if given is None:
            raise missing(stack["name"])
        return given

    async def template(self, asked: Template, former: Given | None = None) -> Any:
        """Return the request's template: its body, the object at its URL, or the previous template.

        Raises:
            CloudFormationError: the request has no template, or the URL cannot be read.
        """
        if asked.template_body is not None:
            return asked.template_body
        if asked.template_url is not None:
            return await self._read(asked.template_url)
        if former is None:
            raise CloudFormationError(
                "ValidationError", "Either Template URL or Template Body must be specified."
            )
        return former.template

    async def _read(self, url: str) -> str:
        """Download a template from this cloud's object store; other hosts are never contacted."""
        neighbours, world = self.state.neighbours, self.state.world
        origin = neighbours.store_url
        if urlsplit(url).netloc != urlsplit(origin).netloc:
            raise CloudFormationError(
                "ValidationError", f"TemplateURL must point to this cloud's object store, {origin}."
            )
        store = StoreClient(world, self.state.config, origin, neighbours.region, self.asker)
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
    return Facts(name=stack["name"], id=stack["id"], project_id=stack["project_id"]).arn


def values(parameters: list[Parameter], former: Given | None) -> dict[str, Any]:
    """Return the request's parameter values, resolving `UsePreviousValue` and masked values."""
    found, old = {}, None
    for one in parameters:
        name = one.parameter_key
        if not one.use_previous_value and one.parameter_value != HIDDEN:
            found[name] = one.parameter_value
        elif former is None:
            continue
        elif name in former.parameters:
            found[name] = former.parameters[name]
        elif name in former.defaults:
            found[name] = former.defaults[name]
        elif declared := (old := old or parse(former.template)).parameters.get(name):
            found[name] = declared.default  # the new template may have another default
    return found


Work: TypeAlias = Callable[[Account, F], Awaitable[Answer]]


def reads(action: str, work: Work[F], model: type[F]) -> Route[Orchestration, F]:
    """Return the route of a read-only action."""
    return _route(action, work, model, is_change=False)


def changes(action: str, work: Work[F], model: type[F]) -> Route[Orchestration, F]:
    """Return the route of a mutating action."""
    return _route(action, work, model, is_change=True)


def _route(
    action: str, work: Work[F], model: type[F], *, is_change: bool
) -> Route[Orchestration, F]:
    async def handler(state: Orchestration, call: Call[Any]) -> ResponseBody:
        project_id, neighbours = call.own_project(), state.neighbours
        asker = Asker(neighbours.identity, neighbours.operations, held_by(call.caller))
        return await work(Account(state=state, asker=asker, project_id=project_id), call.body)

    handler.__name__, handler.__doc__ = work.__name__, work.__doc__
    permission = f"cloudformation:{work.__name__}"
    return Route("POST", "/", handler, permission, body=model, action=action, is_change=is_change)
