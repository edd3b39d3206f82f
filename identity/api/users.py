"""Users and groups."""

from __future__ import annotations

from typing import Any

from atoll.json_types import Json
from atoll.web import Call, Limits, ResponseBody, Route, attributes, enclosed, new_attributes
from identity.api.answers import Plain, member, selection
from identity.api.bodies import GroupChanges, NewGroup, NewPassword, NewUser, UserChanges
from identity.api.views import GROUPS, OF_DOMAIN, OF_USER, PROJECTS, USERS, listing, new_domain
from identity.errors import InvalidError
from identity.facade import Identity
from identity.rbac.roles import PROJECT
from identity.service import groups, projects, removal, role_assignments, users
from identity.service.methods import check_password
from identity.service.records import Project
from identity.service.transaction import Transaction

_USERS, _GROUPS = "/v3/users", "/v3/groups"
_PLAIN_USERS = Plain(
    service="identity",
    name="user",
    plural="users",
    path=_USERS,
    owner=OF_USER,
    listing=listing(*USERS),
    find=users.list_all,
    get=users.get,
    delete=removal.delete_user,
)
_PLAIN_GROUPS = Plain(
    service="identity",
    name="group",
    plural="groups",
    path=_GROUPS,
    owner=OF_DOMAIN,
    listing=listing(*GROUPS),
    find=groups.list_all,
    get=groups.get,
    new=NewGroup,
    create=groups.create,
    changes=GroupChanges,
    change=groups.update,
    delete=removal.delete_group,
)


async def create_user(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Create a user."""
    ref = new_attributes(call)
    ref["domain_id"] = new_domain(call, ref)
    call.allow(domain=ref["domain_id"])
    user = await identity.write(users.create, ref, await _hash(identity, ref))
    return member(call, "user", _USERS, user)


async def update_user(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Change a user."""
    await identity.read(_admitted_user, call)
    ref = attributes(call)
    password_hash = await _hash(identity, ref)
    user = await identity.write(users.update, call.path["user_id"], ref, password_hash)
    return member(call, "user", _USERS, user)


async def change_password(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Change one's own password."""
    client, new = call.request.client, call.body.user
    selector = {"id": call.path["user_id"]}
    address = client.host if client else ""
    user = await check_password(identity, selector, new.original_password, address)
    if new.password == new.original_password:
        raise InvalidError("The new password must differ from the old one.")
    users.check_new_password(new.password, identity.settings)
    users.check_own_change(user, identity.settings, identity.now_s())
    history = (new.password, user.passwords, identity.settings)
    await identity.run_slow(users.check_history, *history)
    await identity.write(
        users.set_own_password, user.id, await identity.hash_password(new.password)
    )
    return None


async def revoke_tokens(identity: Identity, call: Call[None]) -> ResponseBody:
    """Revoke all tokens of a user."""
    await identity.read(_admitted_user, call)
    await identity.write(users.revoke_tokens, call.path["user_id"])
    return None


async def list_groups_of_user(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the groups of a user."""
    await identity.read(_admitted_user, call)
    rows = await identity.read(groups.of_user, call.path["user_id"])
    return selection(call, "groups", _GROUPS, rows)


async def list_projects_of_user(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the projects in which a user has a role."""
    await identity.read(_admitted_user, call)
    rows = await identity.read(_projects_of, call.path["user_id"])
    return selection(call, "projects", "/v3/projects", rows)


def _projects_of(tx: Transaction, user_id: str) -> list[Project]:
    targets = role_assignments.targets_of(tx, user_id)
    return projects.list_some(tx, (one[1:] for one in targets if one.startswith(PROJECT)))


async def _hash(identity: Identity, ref: Json) -> str | None:
    """Remove the password from a user's attributes and return its hash."""
    password = ref.pop("password", None)
    if password is None:
        return None
    users.check_new_password(password, identity.settings)
    return await identity.hash_password(password)


async def list_members(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the users in a group."""
    await identity.read(_admitted_group, call)
    rows = await identity.read(groups.members, call.path["group_id"])
    return selection(call, "users", _USERS, rows)


async def add_member(identity: Identity, call: Call[None]) -> ResponseBody:
    """Add a user to a group."""
    await identity.read(_admitted_group, call)
    await identity.write(groups.add_member, call.path["group_id"], call.path["user_id"])
    return None


async def check_member(identity: Identity, call: Call[None]) -> ResponseBody:
    """Check that a user is in a group."""
    await identity.read(_admitted_group, call)
    await identity.read(groups.check_member, call.path["group_id"], call.path["user_id"])
    return None


async def remove_member(identity: Identity, call: Call[None]) -> ResponseBody:
    """Remove a user from a group."""
    await identity.read(_admitted_group, call)
    await identity.write(groups.remove_member, call.path["group_id"], call.path["user_id"])
    return None


def _admitted_user(tx: Transaction, call: Call[Any]) -> None:
    """Check that the user in the request's path exists, and authorize the caller."""
    user = users.find(tx, call.path["user_id"])
    call.allow(domain=user.domain_id, user=user.id)


def _admitted_group(tx: Transaction, call: Call[Any]) -> None:
    """Check that the group in the request's path exists, and authorize the caller."""
    domains = {groups.find(tx, call.path["group_id"]).domain_id}
    if "user_id" in call.path:
        domains.add(users.find(tx, call.path["user_id"]).domain_id)
    call.allow(domain=domains.pop() if len(domains) == 1 else "")


_GUESSES = Limits(requests_per_minute_max=60)
_ONE, _ONE_GROUP = _USERS + "/{user_id}", _GROUPS + "/{group_id}"
_MEMBERS, _MEMBER = _ONE_GROUP + "/users", _ONE_GROUP + "/users/{user_id}"
_NEW, _CHANGED = enclosed("user", NewUser), enclosed("user", UserChanges)

ROUTES = (
    *_PLAIN_USERS.routes(),
    Route("POST", _USERS, create_user, "identity:create_user", body=_NEW, status=201),
    Route("PATCH", _ONE, update_user, "identity:update_user", body=_CHANGED),
    Route(
        "POST",
        _ONE + "/password",
        change_password,
        "identity:change_password",
        body=enclosed("user", NewPassword),
        status=204,
        limits=_GUESSES,
    ),
    Route("DELETE", _ONE + "/tokens", revoke_tokens, "identity:revoke_user_tokens", status=204),
    Route(
        "GET",
        _ONE + "/groups",
        list_groups_of_user,
        "identity:list_groups_for_user",
        listing=listing(*GROUPS),
    ),
    Route(
        "GET",
        _ONE + "/projects",
        list_projects_of_user,
        "identity:list_user_projects",
        listing=listing(*PROJECTS),
    ),
    *_PLAIN_GROUPS.routes(),
    Route("GET", _MEMBERS, list_members, "identity:list_users_in_group", listing=listing(*USERS)),
    Route("PUT", _MEMBER, add_member, "identity:add_user_to_group", status=204),
    Route("GET", _MEMBER, check_member, "identity:check_user_in_group", status=204),
    Route("DELETE", _MEMBER, remove_member, "identity:remove_user_from_group", status=204),
)
