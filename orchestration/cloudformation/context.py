"""The context of a CloudFormation request, and the routes that provide it to handlers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any, TypeAlias, TypeVar
from urllib.parse import urlsplit

from starlette.responses import JSONResponse

from atoll.policy import Caller
from atoll.text_files import decode_text
from atoll.web import Call, ResponseBody, Route
from orchestration.cloudformation import reviews
from orchestration.cloudformation.errors import CloudFormationError, missing
from orchestration.cloudformation.forms import Form, GuestRequest, Parameter, Template
from orchestration.engine.client import ServiceClient
from orchestration.engine.store import StoreClient
from orchestration.errors import EntityNotFound
from orchestration.facade import Orchestration
from orchestration.model import AwsSettings, ChangeSetRow, StackRow, StackSummaryRow
from orchestration.resources.aws.urls import is_aws_url, object_path
from orchestration.resources.resource_type import RefusedError
from orchestration.service import stacks
from orchestration.service.trusts import read_rights, rights_of_caller, rights_of_role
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
    caller: Caller

    @property
    def region(self) -> str:
        """The cloud's region."""
        return self.state.clients.region

    def arn(self, stack: StackSummaryRow) -> str:
        """Return a stack's ARN, which is its `StackId`."""
        return stacks.arn_of(stack, self.region)

    def review_arn(self, row: ChangeSetRow) -> str:
        """Return the ARN of the stack that a change set would create."""
        name, id_ = row["stack_name"], row["stack_id"]
        return StackIdentity(
            name=name, id=id_, project_id=self.project_id, region=self.region
        ).aws_arn

    async def review(self, named: str) -> ChangeSetRow | None:
        """Return a change set of the stack with a name, id or ARN, if that is in review."""
        rows = await self.state.read(reviews.in_review, self.project_id, named)
        return rows[0] if rows and named.rpartition("/")[2] else None

    async def role_settings(self, role_arn: str, stack_arn: str) -> AwsSettings:
        """Return the settings that give a stack a service role; none without `role_arn`.

        Raises:
            ForbiddenError: the caller may not pass the role, or it does not trust CloudFormation.
        """
        if not role_arn:
            return {}
        rights = await rights_of_role(self.state.clients.identity, self.caller, role_arn, stack_arn)
        return {"role_arn": role_arn, "role": rights.stored()}

    def acting_for(self, stack: StackRow | None, settings: AwsSettings) -> Account:
        """Return an account with the rights of the new role, of the stack's, or of the caller."""
        role = settings.get("role") or ((stack and stack["aws"]) or {}).get("role")
        if not role:
            return self
        clients = self.state.clients
        return replace(
            self,
            client=ServiceClient(
                clients.identity, clients.operations, read_rights(role), region=self.client.region
            ),
        )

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
            if error.status == 409 and (method, path) == ("POST", "stacks"):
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
            return await self.download(params.template_url)
        if former is None:
            raise CloudFormationError(
                "ValidationError", "Either Template URL or Template Body must be specified."
            )
        return former.template

    async def download(self, url: str) -> str:
        """Download a document from this cloud's object store; other hosts are never contacted."""
        clients, world = self.state.clients, self.state.world
        origin = clients.store_url
        if urlsplit(url).netloc != urlsplit(origin).netloc and not is_aws_url(url):
            raise CloudFormationError(
                "ValidationError", f"TemplateURL must point to this cloud's object store, {origin}."
            )
        store = StoreClient(world, self.state.config, origin, clients.region, self.client)
        try:
            answer = await store.s3("GET", object_path(url))
        except RefusedError as error:
            raise CloudFormationError("ValidationError", f"S3 error: {error}") from error
        if answer.status == 404:
            raise CloudFormationError(
                "ValidationError", "S3 error: The specified key does not exist."
            )
        return decode_text(answer.body)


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
    async def handler(state: Orchestration, call: Call[Any]) -> ResponseBody | JSONResponse:
        project_id, clients = call.own_project(), state.clients
        rights, region = (
            rights_of_caller(call.caller),
            clients.aws_region.name_in(call.request.scope),
        )
        client = ServiceClient(clients.identity, clients.operations, rights, region=region)
        account = Account(state=state, client=client, project_id=project_id, caller=call.caller)
        result = await function(account, call.body)
        if isinstance(call.body, GuestRequest) and call.body.content_type:
            return JSONResponse({f"{action}Response": {f"{action}Result": result}})
        return result

    handler.__name__, handler.__doc__ = function.__name__, function.__doc__
    permission = f"cloudformation:{function.__name__}"
    return Route("POST", "/", handler, permission, body=model, action=action, is_change=is_change)
