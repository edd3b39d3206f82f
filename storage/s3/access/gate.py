"""Gathers the facts for the decision in `decision`.

If a bucket has neither a policy nor access control lists, requests of its account's administrator
are allowed without any look-up.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Final, Protocol

from atoll.log import get_logger
from atoll.world import World, wall_s
from storage.auth.keys import AccessKey
from storage.model.container import ContainerRecord
from storage.model.object import ObjectRecord
from storage.proxy.agreement.request_scope import note_record_read
from storage.proxy.engine import Engine
from storage.s3.access.acl import (
    ACL,
    PERMISSION_ON_BUCKET,
    PERMISSION_ON_OBJECT,
    Acl,
    Grant,
    Permission,
    adopted,
    parse_acl,
    private,
)
from storage.s3.access.authorization import Resource
from storage.s3.access.condition_keys import EXISTING_TAG, Circumstances, RequestKeys
from storage.s3.access.coverage import ConstantKeys, allowed_prefix
from storage.s3.access.decision import (
    OWNERSHIP,
    PUBLIC_BLOCK,
    Facts,
    Ownership,
    PublicBlock,
    Rights,
    caller_of,
    is_allowed,
    is_denied,
    parse_public_block,
)
from storage.s3.access.explanation import Cause, Explanation, explain
from storage.s3.access.global_keys import Situation
from storage.s3.access.owner import canonical_id, id_of
from storage.s3.access.publication import with_swift_grants
from storage.s3.access.write_grants import ACTIONS, WriteGrant, WriteGrants
from storage.s3.configuration import Configurations, pointer_of
from storage.s3.errors import S3Error
from storage.s3.policy import Caller, Kind, Policy, Question, parse_policy
from storage.s3.request import Request
from storage.s3.settings import S3Settings

OBJECT_ACLS: Final = "x-s3-object-acls"
"""Key in a bucket's metadata: objects in the bucket may have their own access control lists."""

POLICY: Final = "policy"
POLICIES_KNOWN_MAX: Final = 1024
_RULES: Final = frozenset((ACL, OBJECT_ACLS, "x-s3-config-policy"))
"""Keys in a bucket's metadata of everything that can restrict the owner."""

_READS: Final = ("s3:Get", "s3:List", "s3:CreateSession")
_DELETES: Final = ("s3:Delete", "s3:Abort")
log = get_logger(part="s3")


class ReadOnlyAccounts(Protocol):
    """Tells which accounts the operator has made read-only."""

    def forbids(self, account: str, *, is_delete: bool) -> bool:
        """Tell whether writing to an account, or deleting from it, is forbidden."""


class Gate:
    """Decides whether a request may do something; see `storage.s3.access.authorization.Authorizer`.

    Args:
        engine: the store's engine.
        configurations: the buckets' configuration documents.
        settings: the region, and the defaults for buckets.
        world: the clock.
        read_only: tells which accounts are read-only for everybody.
    """

    def __init__(
        self,
        engine: Engine,
        configurations: Configurations,
        settings: S3Settings,
        world: World,
        read_only: ReadOnlyAccounts | None = None,
    ) -> None:
        self._engine = engine
        self._configurations = configurations
        self._settings = settings
        self._clock = world.clock
        self._read_only = read_only
        self._grants = WriteGrants()

    async def authorize(self, request: Request, action: str, resource: Resource) -> None:
        """Check that the request may perform the action.

        Raises:
            S3Error: AccessDenied; MethodNotAllowed, the account is read-only.
        """
        identity, container = request.identity, resource.container
        if self._read_only is not None and self._is_read_only(request, action, resource):
            raise S3Error("MethodNotAllowed", "Writes are disabled for this account.")
        if (
            identity is not None
            and container is not None
            and identity.account == container.account
            and identity.account in identity.groups
            and container.metadata.keys().isdisjoint(_RULES)
            and (request.access_key is None or not request.access_key.is_limited)
        ):
            return
        if identity is not None and identity.is_reseller_admin:
            return
        grant = self._write_grant(request, action, resource) if action in ACTIONS else None
        if grant is not None and resource.key.startswith(grant.prefixes):
            return
        if not await self._is_allowed(request, action, resource):
            raise S3Error("AccessDenied")
        if grant is not None:
            grant.decisions += 1
            if grant.wants_proof:
                await self._widen(grant, request, action, resource)

    def _write_grant(self, request: Request, action: str, resource: Resource) -> WriteGrant | None:
        """Return the grant that may cover a request, or None if only the policies can decide."""
        claim, key, container = request.claim, request.access_key, resource.container
        if claim is None or key is None or container is None or request.identity != key.identity:
            return None
        if resource.is_new or not resource.key or resource.key.startswith("/"):  # see `alias`
            return None
        scheme = request.scope.get("scheme", "")
        return self._grants.find(claim.access_key, key, container, action, scheme)

    async def _widen(
        self, grant: WriteGrant, request: Request, action: str, resource: Resource
    ) -> None:
        """Add the shortest prefix of a resource's name below which the action is always allowed."""
        key, container = grant.key, grant.container
        stored = await self._configurations.get(container, POLICY, read_policy)
        if stored is None and pointer_of(container, POLICY):
            return  # a repair may bring the document back, and leave the bucket's record unchanged
        caller = caller_of(key.identity, key.role_arn, key.arn, key.id)
        keys = ConstantKeys(self._situation(request, caller, container))
        question = Question(caller, action, resource.arn, keys)
        facts = self.facts_without_object(
            question, key, container, with_swift_grants(container, stored)
        )
        start = len(resource.arn) - len(resource.key)
        length = allowed_prefix(facts, keys, start)
        if length is not None:
            grant.prefixes = (*grant.prefixes, resource.key[: length - start])

    async def explain(self, request: Request, action: str, resource: Resource) -> Explanation:
        """Return the decision of `authorize` and its cause, assuming that the object exists."""
        if self._is_read_only(request, action, resource):
            return Explanation(False, Cause.READ_ONLY)
        if request.identity is not None and request.identity.is_reseller_admin:
            return Explanation(True, Cause.RESELLER)
        alias = resource.alias
        if alias is not None:
            of_alias = explain((await self._facts(request, action, alias))[0])
            if not of_alias.is_allowed:
                return of_alias
        return explain((await self._facts(request, action, resource))[0])

    def _is_read_only(self, request: Request, action: str, resource: Resource) -> bool:
        owner = request.identity if resource.container is None else resource.container
        if self._read_only is None or owner is None or action.startswith(_READS):
            return False
        return self._read_only.forbids(owner.account, is_delete=action.startswith(_DELETES))

    async def policy(self, container: ContainerRecord) -> Policy | None:
        """Return a bucket's policy, with what its Swift ACL has published; None if it is empty."""
        stored = await self._configurations.get(container, POLICY, read_policy)
        return with_swift_grants(container, stored)

    async def _is_allowed(self, request: Request, action: str, resource: Resource) -> bool:
        alias = resource.alias
        if alias is not None and not is_allowed((await self._facts(request, action, alias))[0]):
            return False
        facts, record = await self._facts(request, action, resource)
        if action not in PERMISSION_ON_OBJECT or record is not None or resource.is_new:
            return is_allowed(facts)
        if self._settings.minio_compatibility and is_allowed(facts):
            return True
        # Otherwise, only callers who may list the bucket learn that an object is missing.
        if is_denied(facts):
            return False
        bucket = resource._replace(key="", prefix=resource.key)
        return is_allowed((await self._facts(request, "s3:ListBucket", bucket))[0])

    async def _facts(
        self, request: Request, action: str, resource: Resource
    ) -> tuple[Facts, ObjectRecord | None]:
        """Return the facts for the decision, and the object's record if it was needed."""
        key, container = request.access_key, resource.container
        role_arn, arn, id_ = ("", "", "") if key is None else (key.role_arn, key.arn, key.id)
        caller = caller_of(request.identity, role_arn, arn, id_)
        rights = rights_of(key)
        if container is None:
            question = self._question(request, caller, action, resource, None)
            return Facts(question, rights, caller.account, None, None, "", PublicBlock()), None
        policy = await self.policy(container)
        policies = [*(rights.policies or ()), *(rights.session or ())]
        if policy is not None:
            policies.append(policy)
        record = await self._record(request, action, resource, policies)
        question = self._question(request, caller, action, resource, record)
        acl = (
            _acl_of_writers(container) if resource.is_new else self._acl(container, action, record)
        )
        return _facts_of(question, rights, container, policy, acl), record

    def facts_without_object(
        self,
        question: Question,
        key: AccessKey | None,
        container: ContainerRecord,
        policy: Policy | None,
    ) -> Facts:
        """Return the facts for a bucket, or for any of its objects that has no list of its own."""
        acl = self._acl(container, question.action, None)
        return _facts_of(question, rights_of(key), container, policy, acl)

    def _question(
        self,
        request: Request,
        caller: Caller,
        action: str,
        resource: Resource,
        record: ObjectRecord | None,
    ) -> Question:
        circumstances = Circumstances(
            request,
            self._situation(request, caller, resource.container),
            record,
            request.parameters.get("prefix") if resource.prefix is None else resource.prefix,
            resource.version,
        )
        return Question(caller, action, resource.arn, RequestKeys(circumstances))

    def _situation(
        self, request: Request, caller: Caller, container: ContainerRecord | None
    ) -> Situation:
        return Situation(
            request.scope,
            caller,
            request.access_key,
            wall_s(self._clock),
            self._settings.region,
            "" if container is None else id_of(container.account),
            self._settings.loopback_is_secure,
        )

    def _acl(
        self, container: ContainerRecord, action: str, record: ObjectRecord | None
    ) -> Acl | None:
        """Return the access control list that applies to an action, or None."""
        if ownership_of(container, self._settings) is Ownership.ENFORCED:
            return None
        if action in PERMISSION_ON_OBJECT:
            return object_acl(container, record)
        return bucket_acl(container) if action in PERMISSION_ON_BUCKET else None

    async def _record(
        self, request: Request, action: str, resource: Resource, policies: Iterable[Policy]
    ) -> ObjectRecord | None:
        """Return the record of the requested object, if the decision needs it."""
        container = resource.container
        if container is None or not resource.key or resource.is_new:
            return None
        if resource.record is not None:
            return resource.record
        reads_tags = any(
            name.startswith(EXISTING_TAG) for policy in policies for name in policy.keys
        )
        if not reads_tags and action not in PERMISSION_ON_OBJECT:
            return None
        note_record_read()
        found = request.prefetched
        is_requested = resource.key == request.key and resource.version is None
        if found is not None and is_requested and found.container == container:
            return found.record
        return await self._engine.object(container, resource.key, resource.version)


def _facts_of(
    question: Question,
    rights: Rights,
    container: ContainerRecord,
    policy: Policy | None,
    acl: Acl | None,
) -> Facts:
    account, block = container.account, parse_public_block(container.values.get(PUBLIC_BLOCK, ""))
    return Facts(question, rights, id_of(account), policy, acl, canonical_id(account), block)


def ownership_of(container: ContainerRecord, settings: S3Settings) -> Ownership:
    """Return who owns new objects in a bucket."""
    return Ownership(container.values.get(OWNERSHIP) or settings.ownership_default)


def bucket_acl(container: ContainerRecord) -> Acl:
    """Return a bucket's access control list."""
    stored = container.values.get(ACL)
    return parse_acl(stored) if stored else private(canonical_id(container.account))


def _acl_of_writers(container: ContainerRecord) -> Acl:
    """Return who may set the list of a new object: all whom the bucket's list allows to write."""
    acl, writing = bucket_acl(container), (Permission.WRITE, Permission.FULL_CONTROL)
    writers = [grant.grantee for grant in acl.grants if grant.permission in writing]
    return Acl(acl.owner, tuple(Grant(writer, Permission.WRITE_ACP) for writer in writers))


def object_acl(container: ContainerRecord, record: ObjectRecord | None) -> Acl:
    """Return an object's access control list."""
    stored = "" if record is None else record.system.get(ACL, "")
    owner = canonical_id(container.account)
    return adopted(parse_acl(stored), owner) if stored else private(owner)


def read_policy(document: bytes) -> Policy:
    """Return the policy in a stored document.

    Raises:
        PolicyError: it is not a valid policy any more, though it was when it was stored.
    """
    return _report(parse_policy(document.decode(), Kind.BUCKET))


def rights_of(key: AccessKey | None) -> Rights:
    """Return the policies that apply to the owner of a key."""
    if key is None:
        return Rights()
    return Rights(_policies(key.identity_policies), _policies(key.session_policies))


@lru_cache(maxsize=POLICIES_KNOWN_MAX)
def _policies(texts: tuple[str, ...] | None) -> tuple[Policy, ...] | None:
    if texts is None:
        return None
    return tuple(_report(parse_policy(text, Kind.IDENTITY)) for text in texts)


def _report(policy: Policy) -> Policy:
    """Log why a policy stored by an older version denies more than it says."""
    if policy.unknown_keys:
        log.warning("policy uses unknown condition keys", keys=sorted(policy.unknown_keys))
    return policy
