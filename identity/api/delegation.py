"""Application credentials with their access rules, and trusts."""

from __future__ import annotations

from typing import Any

from sqlalchemy import and_, true

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route, attributes, enclosed
from identity.api.answers import collection, member, own_links, selection, with_link
from identity.api.bodies import NewApplicationCredential, NewTrust
from identity.api.views import listing
from identity.credentials.passwords import FOR_MACHINES, hash_secret
from identity.errors import ForbiddenError, NotFoundError
from identity.facade import Identity
from identity.model.delegation import trusts as trust_table
from identity.service import application_credentials as credentials
from identity.service import trusts
from identity.service.records import ApplicationCredential, Trust
from identity.service.transaction import Transaction
from identity.tokens.claim import Claim
from storage.auth.keys import new_secret_key

_USER = "/v3/users/{user_id}"
_TRUSTS = "/v3/OS-TRUST/trusts"


def claim_of(call: Call[Any]) -> Claim:
    """Return the content of the caller's token."""
    claim = call.caller.facts["claim"]
    if not isinstance(claim, Claim):
        raise TypeError("callers of identity come with their claim")
    return claim


def refuse_delegated(call: Call[Any]) -> None:
    """Raise `ForbiddenError` if the caller's rights are delegated: they cannot be passed on."""
    if claim_of(call).is_delegated:
        raise ForbiddenError


def _refuse_restricted(call: Call[Any]) -> None:
    """Like `refuse_delegated`, but admit an unrestricted application credential."""
    if not call.caller.facts.get("is_unrestricted"):
        refuse_delegated(call)


async def list_credentials(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the application credentials of a user."""
    call.allow(user=call.path["user_id"])
    rows = await identity.read(credentials.of_user, call.path["user_id"], call.page)
    return collection(call, "application_credentials", _path(call), rows)


async def create_credential(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Create an application credential. Only this response contains its secret."""
    user_id = call.path["user_id"]
    call.allow(user=user_id)
    _refuse_restricted(call)
    if not call.caller.project_id:
        raise ForbiddenError
    ref = attributes(call)
    secret = ref.get("secret")
    if secret:
        secret_hash = await identity.hash_password(secret)
    else:
        random = identity.world.random
        raw = random.randbytes(credentials.SECRET_RANDOM_BYTES)
        secret = new_secret_key(raw).rstrip("=")
        secret_hash = hash_secret(secret, FOR_MACHINES, random)
    role_ids = [str(role_id) for role_id in call.caller.facts["role_ids"]]  # type: ignore[attr-defined]
    created = await identity.write(
        credentials.create, ref, user_id, call.caller.project_id, role_ids, secret_hash
    )
    return member(call, "application_credential", _path(call), {**created, "secret": secret})


async def show_credential(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show an application credential."""
    credential = await identity.read(_own_credential, call)
    return member(call, "application_credential", _path(call), credential)


async def delete_credential(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete an application credential, which invalidates its tokens."""
    await identity.read(_own_credential, call)
    _refuse_restricted(call)
    await identity.write(credentials.delete, call.path["application_credential_id"])
    return None


def _own_credential(tx: Transaction, call: Call[None]) -> ApplicationCredential:
    call.allow(user=call.path["user_id"])
    credential = credentials.get(tx, call.path["application_credential_id"])
    if credential["user_id"] != call.path["user_id"]:
        raise NotFoundError("Application Credential", credential["id"])
    return credential


def _path(call: Call[Any]) -> str:
    return f"/v3/users/{call.path['user_id']}/application_credentials"


async def list_rules(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the access rules of a user."""
    call.allow(user=call.path["user_id"])
    rules = await identity.read(credentials.list_rules, call.path["user_id"], call.page)
    return collection(call, "access_rules", _rules_path(call), rules)


async def show_rule(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show an access rule of a user."""
    call.allow(user=call.path["user_id"])
    rule = await identity.read(credentials.get_rule, *_rule(call))
    return member(call, "access_rule", _rules_path(call), rule)


async def delete_rule(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete an access rule that no application credential uses."""
    call.allow(user=call.path["user_id"])
    _refuse_restricted(call)
    await identity.write(credentials.delete_rule, *_rule(call))
    return None


def _rule(call: Call[None]) -> tuple[str, str]:
    return call.path["user_id"], call.path["access_rule_id"]


def _rules_path(call: Call[Any]) -> str:
    return f"/v3/users/{call.path['user_id']}/access_rules"


async def list_trusts(identity: Identity, call: Call[None]) -> ResponseBody:
    """List trusts: all, or those of a trustor or a trustee."""
    query = call.query
    trustor_id, trustee_id = query.get("trustor_user_id"), query.get("trustee_user_id")
    call.allow(user=trustor_id or trustee_id or "")
    users = {"trustor_user_id": trustor_id, "trustee_user_id": trustee_id}
    conditions = (trust_table.c[name] == user_id for name, user_id in users.items() if user_id)
    rows = await identity.read(trusts.find, and_(true(), *conditions))
    views = [{name: value for name, value in row.items() if name != "roles"} for row in rows]
    return selection(call, "trusts", _TRUSTS, views)


async def create_trust(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Create a trust, which delegates some of the caller's roles to another user."""
    ref = attributes(call)
    call.allow(user=ref["trustor_user_id"])
    claim = claim_of(call)
    if claim.is_delegated and not claim.trust_id:
        raise ForbiddenError
    trust = await identity.write(trusts.create, ref, claim.trust_id)
    return {"trust": _with_links(call, trust)}


async def show_trust(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show a trust."""
    return {"trust": _with_links(call, await identity.read(_admitted, call))}


async def delete_trust(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete a trust, and all trusts that were redelegated from it."""
    await identity.read(_admitted, call)
    refuse_delegated(call)
    await identity.write(trusts.delete, call.path["trust_id"])
    return None


async def list_trust_roles(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the roles of a trust."""
    trust = _with_links(call, await identity.read(_admitted, call))
    return {"roles": trust["roles"], "links": own_links(call)}


async def show_trust_role(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show a role of a trust."""
    trust = await identity.read(_admitted, call)
    for role in trust["roles"]:
        if role["id"] == call.path["role_id"]:
            return member(call, "role", "/v3/roles", role)
    raise NotFoundError("role", call.path["role_id"])


def _admitted(tx: Transaction, call: Call[None]) -> Trust:
    """Return the trust in the request's path, after authorizing the caller."""
    trust = trusts.get(tx, call.path["trust_id"])
    is_trustee = call.caller.user_id == trust["trustee_user_id"] and call.request.method != "DELETE"
    call.allow(user=trust["trustee_user_id"] if is_trustee else trust["trustor_user_id"])
    return trust


def _with_links(call: Call[Any], trust: Trust) -> Json:
    roles = [with_link(call, "/v3/roles", role) for role in trust["roles"]]
    here = f"{call.url(_TRUSTS)}/{trust['id']}/roles"
    links = {"self": here, "next": None, "previous": None}
    return with_link(call, _TRUSTS, {**trust, "roles": roles, "roles_links": links})


_ALL, _ONE = (
    _USER + "/application_credentials",
    (_USER + "/application_credentials/{application_credential_id}"),
)
_RULES, _ONE_RULE = _USER + "/access_rules", _USER + "/access_rules/{access_rule_id}"
_TRUST = _TRUSTS + "/{trust_id}"
_NEW = enclosed("application_credential", NewApplicationCredential)
_OF_RULES = listing("service", "method", "path", sort=("id",))

ROUTES = (
    Route(
        "GET",
        _ALL,
        list_credentials,
        "identity:list_application_credentials",
        listing=listing("name"),
    ),
    Route(
        "POST",
        _ALL,
        create_credential,
        "identity:create_application_credential",
        body=_NEW,
        status=201,
    ),
    Route("GET", _ONE, show_credential, "identity:get_application_credential"),
    Route("DELETE", _ONE, delete_credential, "identity:delete_application_credential", status=204),
    Route("GET", _RULES, list_rules, "identity:list_access_rules", listing=_OF_RULES),
    Route("GET", _ONE_RULE, show_rule, "identity:list_access_rules"),
    Route("DELETE", _ONE_RULE, delete_rule, "identity:delete_access_rule", status=204),
    Route(
        "GET",
        _TRUSTS,
        list_trusts,
        "identity:list_trusts",
        listing=listing(also=("trustor_user_id", "trustee_user_id"), sort=("id",)),
    ),
    Route(
        "POST",
        _TRUSTS,
        create_trust,
        "identity:create_trust",
        body=enclosed("trust", NewTrust),
        status=201,
    ),
    Route("GET", _TRUST, show_trust, "identity:get_trust"),
    Route("DELETE", _TRUST, delete_trust, "identity:delete_trust", status=204),
    Route("GET", _TRUST + "/roles", list_trust_roles, "identity:get_trust"),
    Route("GET", _TRUST + "/roles/{role_id}", show_trust_role, "identity:get_trust"),
)
