"""Applies S3's denials to the store's other API.

Each API has its own access rules, and only public reads (`publication`) carry over. But denials
apply to both: what a bucket's policy denies, and public access that "Block Public Access" forbids.

A policy is evaluated for every caller, as S3 would. For callers whom only an access rule (ACL) of
the other API lets in, a denial applies whatever its conditions are.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple

from atoll.http.asgi import Scope
from storage.auth.authenticator import Identity
from storage.auth.keys import AccessKey
from storage.model.container import ContainerRecord
from storage.model.object import ObjectRecord
from storage.s3.access.authorization import Resource
from storage.s3.access.condition_keys import EXISTING_TAG, tls_version
from storage.s3.access.decision import caller_of
from storage.s3.access.gate import POLICY, read_policy
from storage.s3.access.global_keys import Situation, global_key, tag
from storage.s3.access.owner import id_of
from storage.s3.access.publication import is_blocked
from storage.s3.attributes.tags import tags_of
from storage.s3.configuration import Configurations
from storage.s3.policy import Question, Verdict
from storage.s3.settings import S3Settings


class ForeignRequest(NamedTuple):
    """A request to another API, in S3's terms.

    Attributes:
        key: name of the object, or empty.
        keys: the condition keys of S3 that have an equivalent in the request.
        find_object: is called if the policy depends on the object's tags.
    """

    scope: Scope
    identity: Identity | None
    now_s: float
    actions: Sequence[str]
    key: str
    keys: Mapping[str, str]
    find_object: Callable[[], Awaitable[ObjectRecord | None]]


class _ForeignKeys(NamedTuple):
    """The condition keys. Those of S3's headers are absent, because other APIs ignore them."""

    situation: Situation
    own: Mapping[str, str | None]
    tags: Mapping[str, str]

    def get(self, name: str, /) -> Sequence[str] | None:
        if name.startswith(EXISTING_TAG):
            return tag(self.tags, name.removeprefix(EXISTING_TAG))
        value = self.own.get(name)
        return global_key(name, self.situation) if value is None else (value,)


class Veto:
    """Decides what S3's rules forbid in another API.

    Args:
        configurations: the buckets' configuration documents.
    """

    def __init__(self, configurations: Configurations, settings: S3Settings | None = None) -> None:
        self._configurations = configurations
        self._settings = settings or S3Settings()

    async def denies(self, container: ContainerRecord, request: ForeignRequest) -> bool:
        """Return whether a bucket's policy explicitly denies one of a request's actions."""
        policy = await self._configurations.get(container, POLICY, read_policy)
        if policy is None:
            return False
        reads_tags = any(name.startswith(EXISTING_TAG) for name in policy.keys)
        record = await request.find_object() if reads_tags and request.key else None
        identity, owner = request.identity, id_of(container.account)
        caller, key = caller_of(identity), None
        if identity is not None and identity.domain:  # aws:userid is the id in identity
            key = AccessKey("", "", identity, id=identity.user.partition(":")[2])
        region, is_secure = self._settings.region, self._settings.loopback_is_secure
        keys = _ForeignKeys(
            Situation(request.scope, caller, key, request.now_s, region, owner, is_secure),
            {
                **request.keys,
                "s3:resourceaccount": owner,
                "s3:tlsversion": tls_version(request.scope),
            },
            {} if record is None else tags_of(record),
        )
        return any(
            policy.judge(Question(caller, action, resource, keys)) is Verdict.DENIED
            for resource in Resource(container, container.name, request.key).arns
            for action in request.actions
        )

    async def forbids(
        self, container: ContainerRecord, identity: Identity | None, action: str, key: str = ""
    ) -> bool:
        """Tell whether S3's rules forbid a request that an access rule of another API allows.

        Args:
            container: the requested container.
            identity: the caller's identity, if known.
            action: the S3 action closest to the request, such as "s3:GetObject".
            key: name of the object, or empty.
        """
        if identity is None and is_blocked(container):
            return True
        policy = await self._configurations.get(container, POLICY, read_policy)
        if policy is None:
            return False
        arns = Resource(container, container.name, key).arns
        return any(policy.may_deny(caller_of(identity), action, arn) for arn in arns)
