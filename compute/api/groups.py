"""The server groups API."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import Field

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import ALL
from atoll.web import Call, ResponseBody, Versions, caller_of, enclosed
from compute.api.bodies import Body, Count, Name
from compute.api.calls import NovaListing, page_of, payload, route, with_quotas
from compute.facade import Compute
from compute.model.rows import GroupRow
from compute.service import groups
from compute.service.transaction import Transaction

Policy = Literal["affinity", "anti-affinity", "soft-affinity", "soft-anti-affinity"]


class Rules(Body):
    """How many members of an anti-affinity group may share a host."""

    max_server_per_host: Count = 0


class NewGroup(Body):
    """A new server group."""

    name: Name
    policies: Annotated[tuple[Policy] | None, Versions(until=63)] = None
    policy: Annotated[Policy | None, Versions(64)] = None
    rules: Annotated[Rules, Versions(64)] = Field(default_factory=Rules)


def _show(tx: Transaction, call: Call[Any], row: GroupRow) -> Json:
    rules = {"max_server_per_host": row["per_host_max"]} if row["per_host_max"] else {}
    return {
        "id": row["id"],
        "name": row["name"],
        "members": groups.members(tx, row["id"]),
        **call.since(13, project_id=row["project_id"], user_id=row["user_id"]),
        **call.until(63, policies=[row["policy"]], metadata={}),
        **call.since(64, policy=row["policy"], rules=rules),
    }


async def list_groups(compute: Compute, call: Call[None]) -> ResponseBody:
    """List server groups."""
    caller = caller_of(call)

    def run(tx: Transaction) -> list[Json]:
        rows = groups.list_groups(
            tx, ALL, of_all=caller.is_admin and call.query.flag("all_projects")
        )
        return [_show(tx, call, row) for row in page_of(call, rows)]

    return {"server_groups": await compute.read(caller, run)}


async def create_group(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Create a server group."""
    body = payload(call)
    (policy,), per_host_max = body.policies or (body.policy,), body.rules.max_server_per_host
    if policy is None:
        raise InvalidError("Invalid input for server_group: a policy is required.")
    if per_host_max and policy != "anti-affinity":
        raise InvalidError("Only anti-affinity policy supports rules.")

    def run(tx: Transaction) -> Json:
        return _show(tx, call, groups.create(tx, body.name, policy, per_host_max))

    return {"server_group": await compute.write(await with_quotas(compute, caller_of(call)), run)}


async def get_group(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a server group."""

    def run(tx: Transaction) -> Json:
        return _show(tx, call, groups.get(tx, call.path["server_group_id"]))

    return {"server_group": await compute.read(caller_of(call), run)}


async def delete_group(compute: Compute, call: Call[None]) -> None:
    """Delete a server group."""
    await compute.write(caller_of(call), groups.remove, call.path["server_group_id"])


_ALL, _ONE = "os-server-groups", "os-server-groups/{server_group_id}"
_LISTING, _NEW = NovaListing(also=("all_projects", "offset")), enclosed("server_group", NewGroup)
ROUTES = (
    route("GET", _ALL, list_groups, "list_server_groups", listing=_LISTING),
    route("POST", _ALL, create_group, "create_server_group", body=_NEW),
    route("GET", _ONE, get_group, "get_server_group"),
    route("DELETE", _ONE, delete_group, "delete_server_group", 204),
)
