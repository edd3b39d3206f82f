"""The gate: decides whether a caller may make a request, and looks up the container for it."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple, Protocol

from atoll.world import Clock, real_world, wall_s
from storage.auth.authenticator import Identity
from storage.model.container import ContainerRecord
from storage.model.object import ObjectRecord
from storage.model.reserved import is_reserved
from storage.proxy.engine import Engine
from storage.s3.access.gate import POLICY
from storage.s3.access.publication import is_blocked
from storage.s3.access.publisher import Publisher
from storage.s3.access.veto import ForeignRequest
from storage.s3.configuration import Configurations, pointer_of
from storage.swift.access.acl import parse_account_acl, parse_container_acl
from storage.swift.access.authorization import (
    Caller,
    Permission,
    Standing,
    is_admitted_by_container,
    standing_by_account,
    standing_by_role,
)
from storage.swift.access.intents import (
    DELETE_OBJECT,
    GET_OBJECT,
    PUT_OBJECT,
    VERSION_KEY,
    Intent,
)
from storage.swift.access.services import account_prefixes
from storage.swift.response import SwiftError
from storage.swift.settings import SwiftSettings
from storage.swift.target import Level, Target
from storage.swift.version_names import archive_prefix, location_of, parse_version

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

    async def denies(self, container: ContainerRecord, request: ForeignRequest) -> bool:
        """Return whether the bucket's policy denies a request."""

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

    @property
    def covers_container(self) -> bool:
        """Whether the result holds for all objects of the container, whatever their names."""
        record = self.record
        if record is None or not self.is_owner:
            return False
        return not pointer_of(record, POLICY) and location_of(record) is None


class Gate:
    """Admits or refuses requests.

    Args:
        settings: limits of names.
        veto: applies the denials of bucket policies.
        clock: for their conditions.
    """

    def __init__(
        self,
        engine: Engine,
        settings: SwiftSettings,
        veto: Veto | None = None,
        clock: Clock | None = None,
    ) -> None:
        self._clock = clock or real_world().clock
        self._engine = engine
        self._veto = veto
        self._publisher = Publisher(engine, Configurations(engine))
        self._prefixes = account_prefixes(settings)
        self._account_bytes_max = settings.account_name_bytes_max
        self._container_bytes_max = settings.container_name_bytes_max

    async def admit(
        self, caller: Caller, target: Target, permission: Permission, intent: Intent | None = None
    ) -> Admission:
        """Admit a caller, or raise an error.

        Args:
            caller: who asks.
            target: what the request is about.
            permission: the required permission.
            intent: what the caller does; by default, all that an access rule could permit.

        Raises:
            SwiftError: 403, or 401 if the caller is anonymous.
        """
        identity = caller.identity
        record = await self.container(target)
        if caller.ticket is not None:
            if not caller.ticket.admits(target):
                raise SwiftError(401)
            standing = Standing.ADMITTED
        else:
            standing = standing_by_role(identity, target, permission, self._prefixes)
        if standing is Standing.REFUSED:
            standing = await self._standing_by_rules(caller, target, permission, record)
            if standing is Standing.REFUSED and permission is Permission.READ:
                standing = await self._standing_by_s3(target, record, intent)
            if standing is Standing.ADMITTED and record is not None:
                standing = await self._unless_forbidden(identity, target, permission, record)
        if standing is Standing.REFUSED:
            raise SwiftError(401 if identity is None else 403)
        if record is not None and record.metadata:
            if intent is None:
                intent = Intent(_ACTIONS.get((permission, target.level), ()))
            await self._check_policy(caller, record, target.object, intent)
            if permission is Permission.WRITE:
                await self._check_archive(caller, record, target.object, intent)
        return Admission(record, standing is Standing.OWNER)

    async def _check_policy(
        self, caller: Caller, record: ContainerRecord, name: str, intent: Intent
    ) -> None:
        """Refuse what a bucket's policy denies. As in S3, resellers' administrators are exempt."""
        if self._veto is None or not pointer_of(record, POLICY):
            return
        identity, kind = caller.identity, "REST-HEADER"
        if caller.ticket is not None:  # its key belongs to the account, not to a user
            account, kind = caller.ticket.account, "REST-QUERY-STRING"
            identity = Identity("temp-url", account, frozenset((account,)), False, False, 0)
        if identity is not None and identity.is_reseller_admin:
            return
        request = ForeignRequest(
            caller.scope or {"headers": ()},
            identity,
            wall_s(self._clock),
            intent.actions,
            name,
            intent.keys if identity is None else {**intent.keys, "s3:authtype": kind},
            partial(self._find_object, record, name, intent.keys.get(VERSION_KEY, "")),
        )
        if await self._veto.denies(record, request):
            raise SwiftError(401 if identity is None else 403)

    async def _find_object(
        self, record: ContainerRecord, name: str, version_id: str
    ) -> ObjectRecord | None:
        text = version_id.encode("latin-1")
        version = parse_version(record, text, "Invalid version parameter") if text else None
        return await self._engine.object(record, name, version)

    async def _check_archive(
        self, caller: Caller, record: ContainerRecord, name: str, intent: Intent
    ) -> None:
        """Check the policies for moving a version to or from the container's archive."""
        location = location_of(record)
        if location is None:
            return
        if intent.keys.get(VERSION_KEY) == "null":  # with an archive, this is a plain deletion
            intent = DELETE_OBJECT
            await self._check_policy(caller, record, name, intent)
        archived = archive_prefix(name)
        archive = await self.container(
            Target(Level.OBJECT, record.account, location.archive, archived)
        )
        if archive is None:
            return
        if intent == DELETE_OBJECT and not location.keeps_history:
            await self._check_policy(caller, archive, archived, GET_OBJECT)
            await self._check_policy(caller, archive, archived, DELETE_OBJECT)
            await self._check_policy(caller, record, name, PUT_OBJECT)
        else:
            await self._check_policy(caller, record, name, GET_OBJECT)
            await self._check_policy(caller, archive, archived, PUT_OBJECT)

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
            if acl.referrers and is_blocked(record):
                acl = acl._replace(referrers=())
            if is_admitted_by_container(acl, identity, target, caller.referrer.decode("latin-1")):
                return Standing.ADMITTED
        if identity is None or not self._can_exist(target):
            return Standing.REFUSED
        found = await self._engine.account_record(target.account)
        if found is None:
            return Standing.REFUSED
        account_acl = parse_account_acl(found.values.get("x-account-access-control", ""))
        return standing_by_account(account_acl, identity, target, permission)

    async def _standing_by_s3(
        self, target: Target, record: ContainerRecord | None, intent: Intent | None
    ) -> Standing:
        """Admit a reader of what was published through S3."""
        if record is None:
            return Standing.REFUSED
        actions = _ACTIONS[Permission.READ, target.level] if intent is None else intent.actions
        is_published = await self._publisher.admits_swift_read(record, actions, target.object)
        return Standing.ADMITTED if is_published else Standing.REFUSED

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
