"""Decides which grant a credential gets for a bucket, from their current records."""

from __future__ import annotations

from typing import NamedTuple

from atoll.aws.sigv4 import Credential, signing_key
from atoll.fairness.shares import NO_TENANT
from atoll.world import wall_s
from storage.auth.keys import AccessKey
from storage.model.container import UNSURE, ContainerRecord
from storage.s3.access.authentication import find_key
from storage.s3.access.authorization import Resource
from storage.s3.access.coverage import (
    SECURE_TRANSPORT,
    ConstantKeys,
    allowed_prefix,
    policies_of,
    shared_length,
)
from storage.s3.access.decision import Facts, Ownership, caller_of
from storage.s3.access.gate import OBJECT_ACLS, Gate, ownership_of
from storage.s3.access.global_keys import Situation
from storage.s3.access.grant import Grant
from storage.s3.access.owner import id_of
from storage.s3.access_logs.configuration import LOGGING
from storage.s3.addressing import Addressing
from storage.s3.attributes.versions import is_versioned
from storage.s3.configuration import pointer_of
from storage.s3.cors import KIND as CORS
from storage.s3.cors import VARY
from storage.s3.errors import S3Error
from storage.s3.lifecycle.document import parse_lifecycle
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.lifecycle.rules import Rule
from storage.s3.names import is_marked
from storage.s3.policy import ANONYMOUS, Policy, Question
from storage.s3.services import Services


class Client(NamedTuple):
    """What the requests under one grant have in common.

    Attributes:
        credential: None for anonymous requests.
        token: that of the session, or empty.
        account: the bucket's.
    """

    credential: Credential | None
    token: str
    host: bytes
    is_tls: bool
    account: str
    bucket: str


class Basis(NamedTuple):
    """Everything that a client's grants rest on. They stay right while it is unchanged."""

    key: AccessKey | None
    container: ContainerRecord
    policy: Policy | None
    lifecycle: tuple[Rule, ...]


class GrantRules:
    """The rules of one S3 application."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._settings = settings = services.settings
        self._gate = Gate(services.engine, services.configurations, settings, services.world)
        self._addressing = Addressing(settings.domains)
        self._websites = Addressing(settings.website_domains)

    async def read_basis(self, client: Client) -> Basis | None:
        """Read a client's records, through the leases of the current request scope.

        Returns:
            None if its key or bucket is gone.

        Raises:
            StoreError: too few replicas answer.
        """
        services, key = self._services, None
        try:
            if client.credential is not None:
                access_key = client.credential.access_key
                key = await find_key(services.keys, services.sessions, access_key, client.token)
            container = await services.engine.request_container(client.account, client.bucket)
            if container is None:
                return None
            policy = await self._gate.policy(container)
            rules = await services.configurations.get(container, LIFECYCLE, parse_lifecycle)
        except S3Error:
            return None
        return Basis(key, container, policy, tuple(rules or ()))

    def is_eligible(self, client: Client, container: ContainerRecord) -> bool:
        """Tell whether nothing but policies and lifecycle rules can stand in a grant's way."""
        has_acls = ownership_of(container, self._settings) is not Ownership.ENFORCED
        return (
            is_marked(container)
            and container.move is None
            and not container.is_importing
            and UNSURE not in container.metadata
            and not pointer_of(container, LOGGING)
            and not (has_acls and OBJECT_ACLS in container.metadata)
            and not self._websites.bucket_of_host(client.host)
        )

    def decide(self, client: Client, basis: Basis, name: str) -> Grant | None:
        """Return the widest grant that covers an object's name, or None."""
        key, container = basis.key, basis.container
        if not self.is_eligible(client, container):
            return None
        keys = ConstantKeys(self._situation(client, basis))
        resource = Resource(container, container.name, name)
        start = len(resource.arn) - len(name)
        reading = self._facts(basis, "s3:GetObject", resource, keys)
        length = allowed_prefix(reading, keys, start)
        if length is None:
            return None
        prefix = _without_expiration(basis.lifecycle, name, length - start)
        if prefix is None:
            return None
        versions = self._facts(basis, "s3:GetObjectVersion", resource, keys)
        length = start + len(prefix)
        credential, signed = client.credential, (b"", b"")
        if credential is not None and key is not None:
            scoped = credential.access_key.encode() + b"/" + credential.scope
            signed = scoped, signing_key(key.secret, credential)
        has_cors = self._settings.cors_origins or pointer_of(container, CORS)
        return Grant(
            credential=signed[0],
            signing_key=signed[1],
            token=client.token.encode(),
            host=client.host,
            is_virtual_host=bool(self._addressing.bucket_of_host(client.host)),
            needs_tls=client.is_tls
            and any(SECURE_TRANSPORT in policy.keys for policy in policies_of(reading)),
            container=container,
            is_versioned=is_versioned(container),
            prefix=prefix,
            may_read_versions=allowed_prefix(versions, keys, length) == length,
            user="" if key is None else key.identity.user,
            tenant=NO_TENANT if key is None else key.identity.account,
            headers=(VARY,) if has_cors else (),
        )

    def _situation(self, client: Client, basis: Basis) -> Situation:
        key, caller = basis.key, ANONYMOUS
        if key is not None:
            caller = caller_of(key.identity, key.role_arn, key.arn, key.id)
        return Situation(
            {"scheme": "https" if client.is_tls else "http", "headers": []},
            caller,
            key,
            wall_s(self._services.world.clock),
            self._settings.region,
            id_of(basis.container.account),
        )

    def _facts(self, basis: Basis, action: str, resource: Resource, keys: ConstantKeys) -> Facts:
        question = Question(keys.situation.caller, action, resource.arn, keys)
        return self._gate.facts_without_object(question, basis.key, basis.container, basis.policy)


def _without_expiration(rules: tuple[Rule, ...], name: str, least: int) -> str | None:
    """Return a name's shortest prefix below which no response has the header x-amz-expiration."""
    for rule in rules:
        if rule.is_enabled and (rule.days is not None or rule.at_s is not None):
            shared = shared_length(rule.filter.prefix, name)
            if shared in (len(rule.filter.prefix), len(name)):
                return None
            least = max(least, shared + 1)
    return name[:least]
