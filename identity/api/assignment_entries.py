"""Formats a role assignment for the API: actor, role, target, and links to what caused it."""

from __future__ import annotations

from functools import cache

from atoll.json_types import Json
from identity.rbac.assignments import Assignment
from identity.rbac.roles import DOMAIN, PROJECT, SYSTEM
from identity.service.kinds import PROJECTS, ROLES
from identity.service.transaction import Transaction

_PLACES = {PROJECT: "projects", DOMAIN: "domains"}


class Names:
    """Looks up the names of everything that assignments refer to, each only once.

    Args:
        tx: the transaction.
    """

    def __init__(self, tx: Transaction) -> None:
        self.place = cache(lambda place_id: self._name(PROJECTS.find(tx, place_id), place_id))
        self.role = cache(lambda role_id: self._name(ROLES.find(tx, role_id), role_id))
        user, group = tx.directory.known_user, tx.directory.known_group
        self.user = cache(lambda user_id: self._person(user(user_id), user_id))
        self.group = cache(lambda group_id: self._person(group(group_id), group_id))

    def _name(self, found: Json | None, resource_id: str) -> Json:
        if found is None:
            return {"id": resource_id, "name": ""}
        named: Json = {"id": resource_id, "name": found["name"]}
        return self._in_domain(named, found["domain_id"]) if found["domain_id"] else named

    def _person(self, found: object, person_id: str) -> Json:
        name, domain_id = getattr(found, "name", ""), getattr(found, "domain_id", "")
        return self._in_domain({"id": person_id, "name": name}, domain_id)

    def _in_domain(self, named: Json, domain_id: str) -> Json:
        return {**named, "domain": self.place(domain_id) if domain_id else {"id": "", "name": ""}}


def entry(one: Assignment, base_url: str, names: Names | None) -> Json:
    """Return an assignment.

    Args:
        one: the assignment.
        base_url: URL of the API's version, for links.
        names: looks up names, if the client asked for them.
    """
    role_id = one.by_role or one.role_id
    shown: Json = {
        "role": names.role(one.role_id) if names else {"id": one.role_id},
        "scope": _scope(one, names),
        "links": {"assignment": base_url + _way(one, role_id)},
    }
    if one.user_id:
        shown["user"] = names.user(one.user_id) if names else {"id": one.user_id}
    else:
        shown["group"] = names.group(one.group_id) if names else {"id": one.group_id}
    if one.by_group:
        membership = f"{base_url}/groups/{one.by_group}/users/{one.user_id}"
        shown["links"]["membership"] = membership
    if one.by_role:
        implied = f"{base_url}/prior_role/{one.by_role}/implies/{one.role_id}"
        shown["links"]["prior_role"] = implied
    return shown


def _scope(one: Assignment, names: Names | None) -> Json:
    if one.target == SYSTEM:
        return {"system": {"all": True}}
    kind = "project" if one.target.startswith(PROJECT) else "domain"
    place = names.place(one.target[1:]) if names else {"id": one.target[1:]}
    if one.is_inherited or one.by_target:
        return {kind: place, "OS-INHERIT:inherited_to": "projects"}
    return {kind: place}


def _way(one: Assignment, role_id: str) -> str:
    """Return the path of the grant that caused an assignment."""
    target = one.by_target or one.target
    place = "system" if target == SYSTEM else f"{_PLACES[target[0]]}/{target[1:]}"
    group_id = one.by_group or one.group_id
    actor = f"groups/{group_id}" if group_id else f"users/{one.user_id}"
    if one.is_inherited or one.by_target:
        return f"/OS-INHERIT/{place}/{actor}/roles/{role_id}/inherited_to_projects"
    return f"/{place}/{actor}/roles/{role_id}"
