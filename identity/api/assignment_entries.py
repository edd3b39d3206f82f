"""Formats a role assignment for the API: actor, role, target, and links to what caused it."""

from __future__ import annotations

from functools import cache

from atoll.json_types import Json
from identity.rbac.assignments import Assignment
from identity.rbac.roles import DOMAIN, PROJECT, SYSTEM
from identity.service.records import Project, Role
from identity.service.tables import PROJECTS, ROLES
from identity.service.transaction import Transaction

_PLACES = {PROJECT: "projects", DOMAIN: "domains"}


class Names:
    """Looks up the names of everything that assignments refer to, each only once."""

    def __init__(self, tx: Transaction) -> None:
        self.place = cache(lambda place_id: self._name(PROJECTS.find(tx, place_id), place_id))
        self.role = cache(lambda role_id: self._name(ROLES.find(tx, role_id), role_id))
        user, group = tx.directory.known_user, tx.directory.known_group
        self.user = cache(lambda user_id: self._person(user(user_id), user_id))
        self.group = cache(lambda group_id: self._person(group(group_id), group_id))

    def _name(self, record: Project | Role | None, resource_id: str) -> Json:
        if record is None:
            return {"id": resource_id, "name": ""}
        named: Json = {"id": resource_id, "name": record["name"]}
        return self._in_domain(named, record["domain_id"]) if record["domain_id"] else named

    def _person(self, actor: object, person_id: str) -> Json:
        name, domain_id = getattr(actor, "name", ""), getattr(actor, "domain_id", "")
        return self._in_domain({"id": person_id, "name": name}, domain_id)

    def _in_domain(self, named: Json, domain_id: str) -> Json:
        return {**named, "domain": self.place(domain_id) if domain_id else {"id": "", "name": ""}}


def entry(assignment: Assignment, base_url: str, names: Names | None) -> Json:
    """Return the API view of a role assignment.

    Args:
        base_url: the URL of the API's version, for links.
        names: looks up names, if the client asked for them.
    """
    role_id = assignment.by_role or assignment.role_id
    view: Json = {
        "role": names.role(assignment.role_id) if names else {"id": assignment.role_id},
        "scope": _scope(assignment, names),
        "links": {"assignment": base_url + _grant_path(assignment, role_id)},
    }
    if assignment.user_id:
        view["user"] = names.user(assignment.user_id) if names else {"id": assignment.user_id}
    else:
        view["group"] = names.group(assignment.group_id) if names else {"id": assignment.group_id}
    if assignment.by_group:
        membership = f"{base_url}/groups/{assignment.by_group}/users/{assignment.user_id}"
        view["links"]["membership"] = membership
    if assignment.by_role:
        implied = f"{base_url}/prior_role/{assignment.by_role}/implies/{assignment.role_id}"
        view["links"]["prior_role"] = implied
    return view


def _scope(assignment: Assignment, names: Names | None) -> Json:
    if assignment.target == SYSTEM:
        return {"system": {"all": True}}
    kind = "project" if assignment.target.startswith(PROJECT) else "domain"
    scope = names.place(assignment.target[1:]) if names else {"id": assignment.target[1:]}
    if assignment.is_inherited or assignment.by_target:
        return {kind: scope, "OS-INHERIT:inherited_to": "projects"}
    return {kind: scope}


def _grant_path(assignment: Assignment, role_id: str) -> str:
    """Return the path of the grant that caused an assignment."""
    target = assignment.by_target or assignment.target
    scope = "system" if target == SYSTEM else f"{_PLACES[target[0]]}/{target[1:]}"
    group_id = assignment.by_group or assignment.group_id
    actor = f"groups/{group_id}" if group_id else f"users/{assignment.user_id}"
    if assignment.is_inherited or assignment.by_target:
        return f"/OS-INHERIT/{scope}/{actor}/roles/{role_id}/inherited_to_projects"
    return f"/{scope}/{actor}/roles/{role_id}"
