"""The gate: decides whether a caller may make a request, and looks up the container for it."""

from __future__ import annotations

from typing import NamedTuple, Protocol

from storage.auth.authenticator import Identity
from storage.model.container import ContainerRecord
from storage.model.reserved import is_reserved
from storage.proxy.engine import Engine
from storage.swift.access.acl import parse_account_acl, parse_container_acl
from storage.swift.access.authorization import (
    Caller,
    Permission,
    Standing,
    is_admitted_by_container,
    standing_by_account,
    standing_by_role,
)
from storage.swift.access.services import account_prefixes
from storage.swift.response import SwiftError
from storage.swift.settings import SwiftSettings
from storage.swift.target import Level, Target

_RULE_OF_PERMISSION = {
    Permission.READ: "x-container-read",
    Permission.WRITE: "x-container-write",
}


_ACTIONS = {
    (Permission.READ, Level.CONTAINER): ("s3:ListBucket",),
    (Permission.READ, Level.OBJECT): ("s3:GetObject",),
    (Permission.WRITE, Level.OBJECT): ("s3:PutObject", "s3:DeleteObject"),
}
"""The S3 actions that an access rule can permit."""


class Veto(Protocol):
    """Knows what the rules of the other front door forbid."""

    async def forbids(
        self, container: ContainerRecord, identity: Identity | None, action: str, key: str
    ) -> bool:
        """Tell whether they forbid something that an access rule permits.

        Args:
            container: the container that is accessed.
            identity: the caller, if known.
            action: the name of the action in S3.
            key: name of the object; empty for the container itself.
        """


class Admission(NamedTuple):
    """The result of a successful check.

    Attributes:
        record: the container, if the target has one and it exists.
        is_owner: whether the caller has the owner's rights in the account.
    """

    record: ContainerRecord | None
    is_owner: bool


class Gate:
    """Admits or refuses requests.

    Args:
        settings: limits of names.
        veto: is asked about callers whom an access rule admits.
    """

    def __init__(self, engine: Engine, settings: SwiftSettings, veto: Veto | None = None) -> None:
        self._engine = engine
        self._veto = veto
        self._prefixes = account_prefixes(settings)
        self._account_bytes_max = settings.account_name_bytes_max
        self._container_bytes_max = settings.container_name_bytes_max

    async def admit(self, caller: Caller, target: Target, permission: Permission) -> Admission:
        """Admit a caller, or raise an error.

        Args:
            caller: who asks.
            target: what the request is about.
            permission: the required permission.

        Raises:
            SwiftError: 403, or 401 if the caller is anonymous.
        """
        identity = caller.identity
        record = await self.container(target)
        if caller.ticket is not None:
            if not caller.ticket.admits(target):
                raise SwiftError(401)
            return Admission(record, False)
        standing = standing_by_role(identity, target, permission, self._prefixes)
        if standing is Standing.REFUSED:
            standing = await self._standing_by_rules(caller, target, permission, record)
            if standing is Standing.ADMITTED and record is not None:
                standing = await self._unless_forbidden(identity, target, permission, record)
        if standing is Standing.REFUSED:
            raise SwiftError(401 if identity is None else 403)
        return Admission(record, standing is Standing.OWNER)

    async def container(self, target: Target) -> ContainerRecord | None:
        """Return the container of a target, if it has one and it exists."""
        if target.level is Level.ACCOUNT or not self._can_exist(target):
            return None
        if target.level is Level.OBJECT:
            return await self._engine.recent_container(target.account, target.container)
        return await self._engine.container(target.account, target.container)

    def _can_exist(self, target: Target) -> bool:
        return (
            len(target.container.encode()) <= self._container_bytes_max
            and len(target.account.encode()) <= self._account_bytes_max
            and not is_reserved(target.container)
        )

    async def _standing_by_rules(
        self,
        caller: Caller,
        target: Target,
        permission: Permission,
        record: ContainerRecord | None,
    ) -> Standing:
        identity = caller.identity
        if record is not None and permission in _RULE_OF_PERMISSION:
            rule = record.values.get(_RULE_OF_PERMISSION[permission], "")
            acl = parse_container_acl(rule)
            if is_admitted_by_container(acl, identity, target, caller.referrer.decode("latin-1")):
                return Standing.ADMITTED
        if identity is None or not self._can_exist(target):
            return Standing.REFUSED
        found = await self._engine.account(target.account)
        if found is None:
            return Standing.REFUSED
        account_acl = parse_account_acl(found[0].values.get("x-account-access-control", ""))
        return standing_by_account(account_acl, identity, target, permission)

    async def _unless_forbidden(
        self,
        identity: Identity | None,
        target: Target,
        permission: Permission,
        record: ContainerRecord,
    ) -> Standing:
        """Return the final rights of a caller whom an access rule admits; the veto may refuse."""
        if self._veto is not None:
            for action in _ACTIONS.get((permission, target.level), ()):
                if await self._veto.forbids(record, identity, action, target.object):
                    return Standing.REFUSED
        return Standing.ADMITTED
