"""Applies policies when a service reads objects on a user's behalf."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import aclosing

from atoll.aws.kms import DECRYPT
from atoll.aws.principal import Access
from atoll.failures import ForbiddenError
from atoll.object_store import Reader
from storage.auth.authenticator import ACCOUNT_PREFIX, Identity
from storage.model.container import ContainerRecord
from storage.model.object import ObjectRecord
from storage.proxy.content.access import AccountAccess
from storage.proxy.content.reading import content_of
from storage.proxy.engine import Engine
from storage.s3.access.authorization import Resource
from storage.s3.access.decision import caller_of
from storage.s3.access.gate import POLICY, read_policy
from storage.s3.access.service_access import KeyPrincipal
from storage.s3.configuration import Configurations
from storage.s3.encryption.seal import Mode, address_of, seal_of
from storage.s3.objects.key_access import access_to
from storage.services.answers import answering


async def check_policy(engine: Engine, reader: Reader, bucket: str, names: Sequence[str]) -> None:
    """See `atoll.object_store.ObjectStore.check_policy`."""
    account, configurations = ACCOUNT_PREFIX + reader.project_id, Configurations(engine)
    with answering():
        container = await engine.container(account, bucket)
        if container is None:
            return
        for name in names:
            if await _is_denied(configurations, reader, container, name):
                raise ForbiddenError(f"The policy of the bucket {bucket} denies reading {name}.")
            await _check_sources(engine, configurations, reader, container, name)


async def _is_denied(
    configurations: Configurations, reader: Reader, container: ContainerRecord, name: str
) -> bool:
    """Return whether a bucket's policy may deny reading an object."""
    policy = await configurations.get(container, POLICY, read_policy)
    if policy is None:
        return False
    account = ACCOUNT_PREFIX + reader.project_id
    groups = frozenset((account,) if reader.is_owner else ())
    user = f"{reader.project_id}:{reader.user_id}"
    caller = caller_of(
        Identity(user, account, groups, False, False, 0),
        reader.role_arn,
        reader.arn,
        reader.user_id,
    )
    statements = [one for one in policy.statements if not (reader.is_owner and one.conditions)]
    arns = Resource(container, container.name, name).arns
    return any(one.may_deny(caller, "s3:GetObject", arn) for one in statements for arn in arns)


async def _check_sources(
    engine: Engine,
    configurations: Configurations,
    reader: Reader,
    container: ContainerRecord,
    name: str,
) -> None:
    """Raise ForbiddenError unless a reader may read and decrypt all data of an object."""
    named = await engine.object(container, name)
    if named is None:
        return
    content = await content_of(engine, container, named, AccountAccess(engine, container))
    subject = f"the data of {container.name}/{name}"
    async with aclosing(content.sources()) as records:
        async for record in records:
            bucket = await engine.recent_container(record.account, record.container)
            if bucket is not None and await _is_denied(configurations, reader, bucket, record.name):
                raise ForbiddenError(f"A bucket's policy denies reading {subject}.")
            if isinstance(reader.principal, KeyPrincipal):
                _check_principal(reader.principal, bucket, record, subject)


def _check_principal(
    principal: KeyPrincipal, bucket: ContainerRecord | None, record: ObjectRecord, subject: str
) -> None:
    region, account = principal.situation.region, principal.situation.account
    arns = Resource(bucket, record.container, record.name).arns
    needed = [Access("s3:GetObject", arn) for arn in arns]
    if (seal := seal_of(record.system)) and seal.mode is Mode.KMS:
        needed.append(access_to(DECRYPT, seal, address_of(record), region, account))
    for access in needed:
        if not principal.allows(access):
            who = f"User: {principal.arn} is not authorized to perform: {access.action}"
            raise ForbiddenError(f"{who} on {subject}")
