"""Determines the scope of a token: a project, a domain, the system, a trust, or none."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from identity.errors import ForbiddenError, MissingError, UnknownCallerError, expected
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


def find_scope(tx: Transaction, proof: Proof, wanted: object) -> Scope:
    """Return the scope that a request asks for, or else the user's default scope.

    Args:
        tx: the transaction.
        proof: the authenticated user.
        wanted: the request's "scope".

    Raises:
        InvalidError: the request's scope is invalid.
        UnknownCallerError: there is no such project, domain or trust for the user.
        ForbiddenError: the token used for authentication does not permit this scope.
    """
    if proof.project_id:
        if wanted is not None:
            raise UnknownCallerError("application credentials cannot request a scope")
        return Scope(PROJECT + proof.project_id)
    if wanted is None:
        default = users.find(tx, proof.user_id).default_project_id
        return Scope(PROJECT + default, is_default=True) if default else Scope("")
    if wanted == "unscoped":
        return Scope("")
    if not isinstance(wanted, Mapping) or sum(kind in wanted for kind in _KINDS) != 1:
        raise expected("system, project, domain, OS-TRUST:trust or unscoped", "scope")
    if "unscoped" in wanted:
        return Scope("")
    if "system" in wanted:
        return Scope(SYSTEM)
    if proof.is_system:
        raise ForbiddenError
    if "OS-TRUST:trust" in wanted:
        trust = trusts.to_be_used(tx, str(wanted["OS-TRUST:trust"].get("id")), proof.user_id)
        is_counted = trust["remaining_uses"] is not None
        return Scope(PROJECT + trust["project_id"], trust["id"], is_counted=is_counted)
    if "domain" in wanted:
        domain_id = domain_id_of(tx, wanted["domain"])
        if not domain_id:
            raise UnknownCallerError("there is no such domain")
        return Scope(DOMAIN + domain_id)
    return Scope(PROJECT + _project_id(tx, wanted["project"]))


def _project_id(tx: Transaction, wanted: Mapping[str, Any]) -> str:
    try:
        if wanted.get("id"):
            return str(projects.get(tx, str(wanted["id"]))["id"])
        if not isinstance(wanted.get("domain"), Mapping):
            raise expected("domain", "project")
        domain_id = domain_id_of(tx, wanted["domain"])
        return str(projects.named(tx, domain_id, str(wanted.get("name")))["id"])
    except MissingError as error:
        raise UnknownCallerError(str(error)) from error
