"""Declares the SSM service: its routes, its permissions, and what IAM's policies must allow."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final, TypeVar

from atoll.aws.forms import Form
from atoll.aws.json_dialect import AwsJsonDialect, error_body
from atoll.aws.principal import Access, request_tag_keys, tag_keys
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.crypto.sealer import Sealer
from atoll.web import Call, ResponseBody, Route, Service, ServiceContext
from compute.ec2.account import Ec2
from compute.ssm import actions, parameters
from compute.ssm.account import DECRYPT, Account, Ssm
from compute.ssm.model import SCHEMA

NAME: Final = "ssm"
"""The service's type, its name in URLs, and its name in request signatures."""
F = TypeVar("F", bound=Form)


def _route(
    perform: Callable[[Account, F], Awaitable[ResponseBody]], model: type[F]
) -> Route[Ssm, F]:
    async def handler(ssm: Ssm, call: Call[Any]) -> ResponseBody:
        call.own_project()
        return await perform(Account(ssm=ssm, user=call.caller, require=call.require), call.body)

    handler.__name__, handler.__doc__ = perform.__name__, perform.__doc__
    action, permission = model.__name__, f"{NAME}:{perform.__name__}"
    is_change = not action.startswith(("Get", "Describe", "List"))
    return Route("POST", "/", handler, permission, body=model, action=action, is_change=is_change)


ROUTES: Final[Sequence[Route[Ssm, Any]]] = (
    _route(actions.put_parameter, actions.PutParameter),
    _route(actions.get_parameter, actions.GetParameter),
    _route(actions.get_parameters, actions.GetParameters),
    _route(actions.get_parameters_by_path, actions.GetParametersByPath),
    _route(actions.get_parameter_history, actions.GetParameterHistory),
    _route(actions.describe_parameters, actions.DescribeParameters),
    _route(actions.delete_parameter, actions.DeleteParameter),
    _route(actions.delete_parameters, actions.DeleteParameters),
    _route(actions.list_tags_for_resource, actions.ListTagsForResource),
    _route(actions.add_tags_to_resource, actions.AddTagsToResource),
    _route(actions.remove_tags_from_resource, actions.RemoveTagsFromResource),
)
PERMISSIONS: Final = {
    **{
        route.permission: "member@project" if route.is_audited else "reader@project"
        for route in ROUTES
    },
    DECRYPT: "member@project",
}


async def accesses(ssm: Ssm, call: Call[Any], action: str) -> Sequence[Access]:
    """Return the action on each parameter that a request names, or on its path."""
    account, fields = Account(ssm=ssm, user=call.caller, require=call.require), dict(call.body)
    keys = request_tag_keys({tag.key: tag.value for tag in fields.get("tags", ())})
    if "tag_keys" in fields:
        keys["aws:tagkeys"] = fields["tag_keys"]
    for flag in fields.keys() & {"overwrite", "recursive"}:
        keys[f"{NAME}:{flag}"] = (str(fields[flag]).lower(),)
    if "path" in fields:
        return (Access(f"{NAME}:{action}", account.arn(fields["path"]), keys),)
    names = [action]
    if action == "PutParameter" and fields["tags"]:
        names.append("AddTagsToResource")
    result = []
    for reference in filter(
        None, (*fields.get("names", ()), *map(fields.get, ("name", "resource_id")))
    ):
        parameter, _ = account.split(reference)
        row = await ssm.database.read(parameters.find, account.project_id, parameter)
        tags = row["tags"] if row else {}
        own = keys | tag_keys("aws:resourcetag/", tags) | tag_keys("ssm:resourcetag/", tags)
        result += [Access(f"{NAME}:{name}", account.arn(parameter), own) for name in names]
    return result or (Access(f"{NAME}:{action}"),)


@asynccontextmanager
async def _open(context: ServiceContext) -> AsyncIterator[Ssm]:
    """Open the service; raises RefusedError if EC2 is not running."""
    secret = ClusterSecret(context.data, context.world)
    sealer = Sealer(secret, "atoll 2026 value of an SSM parameter", context.world.random)
    yield Ssm(database=context.database, ec2=context.service(Ec2), sealer=sealer)


async def purge(ssm: Ssm, project_id: str) -> None:
    """Delete a project's parameters."""
    await ssm.database.write(parameters.purge, project_id)


SERVICE: Final[Service[Ssm]] = Service(
    kind=NAME,
    open=_open,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=error_body,
    dialect=AwsJsonDialect(),
    accesses=accesses,
    schema=SCHEMA,
    purge=purge,
)
