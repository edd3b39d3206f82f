"""Determines the scope of a token: a project, a domain, the system, a trust, or none."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from identity.errors import ForbiddenError, NotFoundError, UnknownCallerError, expected
from identity.rbac.roles import DOMAIN, PROJECT, SYSTEM
from identity.service import projects, trusts, users
from identity.service.methods import Proof, domain_id_of
from identity.service.transaction import Transaction

_KINDS = ("project", "domain", "unscoped", "system", "OS-TRUST:trust")


class Scope(NamedTuple):
    """The scope of a token.

    Attributes:
        target: in the format of `identity.rbac.roles`; empty for no scope.
        trust_id: the trust whose rights the token gives, if any.
        is_default: whether it is the user's default scope, because the request contains none.
        is_counted: whether the trust's number of uses is limited.
    """

    target: str
    trust_id: str = ""
    is_default: bool = False
    is_counted: bool = False


def find_scope(tx: Transaction, proof: Proof, scope: object) -> Scope:
    """Return the requested scope, or else the user's default scope.

    Args:
        proof: the authenticated user.
        scope: the request's "scope".

    Raises:
        InvalidError: the request's scope is invalid.
        UnknownCallerError: there is no such project, domain or trust for the user.
        ForbiddenError: the token used for authentication does not permit this scope.
    """
    if proof.project_id:
        if scope is not None:
            raise UnknownCallerError("application credentials cannot request a scope")
        return Scope(PROJECT + proof.project_id)
    if scope is None:
        default = users.find(tx, proof.user_id).default_project_id
        return Scope(PROJECT + default, is_default=True) if default else Scope("")
    if scope == "unscoped":
        return Scope("")
    if not isinstance(scope, Mapping) or sum(kind in scope for kind in _KINDS) != 1:
        raise expected("system, project, domain, OS-TRUST:trust or unscoped", "scope")
    if "unscoped" in scope:
        return Scope("")
    if "system" in scope:
        return Scope(SYSTEM)
    if proof.is_system:
        raise ForbiddenError
    if "OS-TRUST:trust" in scope:
        trust = trusts.get_for_trustee(tx, str(scope["OS-TRUST:trust"].get("id")), proof.user_id)
        is_counted = trust["remaining_uses"] is not None
        return Scope(f"{PROJECT}{trust['project_id']}", trust["id"], is_counted=is_counted)
    if "domain" in scope:
        domain_id = domain_id_of(tx, scope["domain"])
        if not domain_id:
            raise UnknownCallerError("there is no such domain")
        return Scope(DOMAIN + domain_id)
    return Scope(PROJECT + _project_id(tx, scope["project"]))


def _project_id(tx: Transaction, selector: Mapping[str, Any]) -> str:
    try:
        if selector.get("id"):
            return str(projects.get(tx, str(selector["id"]))["id"])
        if not isinstance(selector.get("domain"), Mapping):
            raise expected("domain", "project")
        domain_id = domain_id_of(tx, selector["domain"])
        return str(projects.named(tx, domain_id, str(selector.get("name")))["id"])
    except NotFoundError as error:
        raise UnknownCallerError(str(error)) from error
