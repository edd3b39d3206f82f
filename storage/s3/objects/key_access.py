"""Applies the caller's policies to the master keys of SSE-KMS; see `atoll.aws.kms`."""

from __future__ import annotations

import json
from base64 import b64decode
from contextlib import aclosing

from atoll.aws.kms import DECRYPT, key_access
from atoll.aws.principal import Access
from atoll.world import wall_s
from storage.model.object import ObjectRecord
from storage.proxy.content.reading import ObjectContent
from storage.s3.access.decision import caller_of
from storage.s3.access.gate import rights_of
from storage.s3.access.global_keys import Situation
from storage.s3.access.service_access import KeyPrincipal
from storage.s3.encryption.asked import Asked
from storage.s3.encryption.keyring import bare_id
from storage.s3.encryption.seal import Mode, ObjectAddress, Seal, address_of, seal_of
from storage.s3.errors import S3Error
from storage.s3.policy import ARN_PREFIX
from storage.s3.request import Request
from storage.s3.services import Services


def access_to(
    action: str, seal: Seal | Asked, place: ObjectAddress, region: str, account: str
) -> Access:
    """Return the use of an object's master key by a caller from the account with this id."""
    arn = ARN_PREFIX + (place.bucket if seal.bucket_key else f"{place.bucket}/{place.key}")
    context = {**(json.loads(b64decode(seal.context)) if seal.context else {}), "aws:s3:arn": arn}
    key_id = bare_id(seal.kms_key)
    return key_access(action, key_id, context, service="s3", region=region, account=account)


def authorize_key(
    services: Services, request: Request, action: str, seal: Seal | Asked, place: ObjectAddress
) -> None:
    """Raise S3Error if the caller's policies deny an action on an object's master key."""
    key, settings = request.access_key, services.settings
    if seal.mode is not Mode.KMS or key is None or not key.is_limited:
        return
    caller = caller_of(key.identity, key.role_arn, key.arn, key.id)
    now_s, region = wall_s(services.world.clock), settings.region
    situation = Situation(
        request.scope, caller, key, now_s, region, caller.account, settings.loopback_is_secure
    )
    access = access_to(action, seal, place, region, caller.account)
    if not KeyPrincipal(key, situation, "").allows(access):
        who = f"User: {caller.arn} is not authorized to perform: {action}"
        raise S3Error("AccessDenied", f"{who} on resource: {access.resource}")


def authorize_decryption(services: Services, request: Request, record: ObjectRecord) -> None:
    """Raise S3Error if a request needs an object's data key, and may not decrypt it."""
    is_plain_head = request.method == "HEAD" and b"x-amz-checksum-mode" not in request.headers
    if not is_plain_head and (seal := seal_of(record.system)):
        authorize_key(services, request, DECRYPT, seal, address_of(record))


async def authorize_segments(services: Services, request: Request, content: ObjectContent) -> None:
    """Do `authorize_decryption` for the segments of a large object, which have their own keys."""
    may_be_denied = any(
        statement.denies and statement.actions.match(DECRYPT, {}, ignore_case=True)
        for policies in rights_of(request.access_key)
        for policy in policies or ()
        for statement in policy.statements
    )
    if may_be_denied:
        async with aclosing(content.sources()) as records:
            async for record in records:
                authorize_decryption(services, request, record)
