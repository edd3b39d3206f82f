"""What the Query APIs on top of EC2 share: load balancing and auto scaling."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol, TypeVar, get_type_hints

from atoll.aws.forms import Form
from atoll.aws.member_dialect import invalid
from atoll.failures import CodedError
from atoll.json_types import Json
from atoll.sql.transaction import Caller
from atoll.times import format_time
from atoll.web import Call, ResponseBody, Route
from atoll.world import wall_s
from compute.ec2.account import Account, Ec2, account_of
from compute.ec2.forms import is_reserved
from compute.ec2.ids import INSTANCE, Id
from compute.ec2.instances.view import state_of
from compute.service import interfaces, servers
from compute.service.states import ERROR
from compute.service.transaction import Transaction
from net.facade.project import ProjectNetworks

TAGS_MAX: Final = 50


class Companion(Protocol):
    """The state of such a service."""

    @property
    def ec2(self) -> Ec2:
        """The EC2 service."""


S = TypeVar("S", bound=Companion)
T = TypeVar("T")
Handler = Callable[[S, Account, Any], Awaitable[Json | None]]


def route(service: str, perform: Handler[S], *requires: str) -> Route[S, Any]:
    """Return the route of an action, which is named like the form of the handler's `params`."""

    async def handler(state: S, call: Call[Any]) -> ResponseBody:
        try:
            result = await perform(state, account_of(state.ec2, call), call.body)
        except CodedError as error:
            error.args = (await state.ec2.ids.shorten(str(error)),)
            raise
        return result or {}

    handler.__name__, handler.__doc__ = perform.__name__, perform.__doc__
    form = get_type_hints(perform)["params"]
    return Route(
        "POST",
        "/",
        handler,
        f"{service}:{perform.__name__}",
        body=form,
        requires=requires,
        action=form.__name__,
        is_change=not form.__name__.startswith("Describe"),
    )


def now(ec2: Ec2) -> str:
    """Return the current time as a timestamp."""
    return format_time(wall_s(ec2.world.clock))


def members(form: Form) -> Json:
    """Return a form's values under AWS's names."""
    return form.model_dump(by_alias=True, exclude_none=True)


def page(views: Mapping[str, T], token: str, size: int) -> tuple[list[T], str | None]:
    """Return the views whose keys follow a token, and the token of the next page."""
    keys = sorted(key for key in views if key > token)
    return [views[key] for key in keys[:size]], keys[size - 1] if len(keys) > size else None


def check_tag_keys(keys: Sequence[str]) -> None:
    """Refuse a request that names a tag twice, or sets a reserved one."""
    if any(map(is_reserved, keys)):
        raise invalid("Tag keys that start with aws: are reserved.")
    if len(set(keys)) < len(keys):
        raise invalid("A tag key can be specified only once.")


@dataclass(frozen=True, slots=True, kw_only=True)
class Instance:
    """An instance that exists, with the address of its first interface.

    One whose build failed has the state `terminated`, but counts toward quotas until it is deleted.
    """

    state: str
    address: str = ""
    subnet_id: str = ""


async def read_instances(ec2: Ec2, project_id: str, ids: Iterable[str]) -> dict[str, Instance]:
    """Return those of some instances that the project has, by their short ids."""
    uuids = []
    for short_id in set(ids):
        try:
            uuids.append(await ec2.ids.find(INSTANCE, short_id))
        except CodedError:
            continue
    if not uuids:
        return {}
    caller = Caller(project_id=project_id)
    states = await ec2.compute.read(caller, _states, uuids)
    ports = {port.id: port.fixed_ips for port in await ProjectNetworks(ec2.net, caller).ports()}
    instances = {}
    for uuid, (state, port_ids) in states.items():
        fixed = (ip for id_ in port_ids for ip in ports.get(id_, ()) if ":" not in ip[0])
        address, subnet_id = next(fixed, ("", ""))
        short_id = await ec2.ids.resolve(Id(INSTANCE, uuid))
        instances[short_id] = Instance(state=state, address=address, subnet_id=subnet_id)
    return instances


def _states(tx: Transaction, ids: Sequence[str]) -> dict[str, tuple[str, Sequence[str]]]:
    rows = servers.of_project(tx, gone_since=tx.now(), ids=ids)
    return {
        row["id"]: (state, interfaces.first_of(tx, [row["id"]]))
        for row in rows
        if (state := state_of(row)[1]) != "terminated"
        or (row["vm_state"] == ERROR and not row["deleted_at"])
    }
