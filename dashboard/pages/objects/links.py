"""Links with which anybody can download an object for a while.

They are S3's presigned URLs for users who know only S3, and otherwise Swift's temporary URLs.
"""

from __future__ import annotations

import json
from hashlib import sha256
from typing import Final
from urllib.parse import urlsplit

from atoll.aws.signer import Credentials
from atoll.web import HttpError
from dashboard.menu import is_store_only
from dashboard.page_context import PageContext, optional
from dashboard.session import Session
from dashboard.store.swift import LINK_KEY

LINK_KEY_PREFIX: Final = "LINKS"
"""Of the access key that signs a member's links, so that revoking them stops no program."""
_SECRET_BYTES: Final = 32


async def create_link(context: PageContext, name: str, lifetime_s: int) -> str:
    """Return a link to an object of the page's bucket."""
    account, bucket, store = context.objects, context.bucket, context.dashboard.store
    secret = context.dashboard.world.random.randbytes(_SECRET_BYTES).hex()
    if (credentials := context.session.credentials) is not None:
        bucket.check_key(name)
        return store.presign(credentials.key, account.s3_url(bucket.name, name), lifetime_s)
    # A proxy that serves the store below a path removes it, which breaks S3's signatures.
    has_s3 = not urlsplit(context.dashboard.store_url(context.request)).path
    has_s3 &= store.settings.stored_key(name) == name
    if is_store_only(context.dashboard.operations) and has_s3 and await bucket.is_known():
        key = await _find_key(context) or await _create_key(context, secret)
        return store.presign(key, account.s3_url(bucket.name, name), lifetime_s)
    return await account.link(bucket.name, name, int(context.now_s) + lifetime_s, secret)


async def has_key(context: PageContext) -> bool:
    """Return whether a member has presigned links, in any bucket."""
    return not context.session.is_limited and bool(await optional(_find_key(context)))


async def revoke_links(context: PageContext) -> str:
    """Revoke the bucket's temporary URLs, and all of the member's presigned links."""
    if await _find_key(context):
        await context.call("DELETE", *_key_path(context.session))
    await context.objects.request("POST", context.bucket.name, headers={LINK_KEY: ""})
    return "Temporary URLs revoked"


def _key_id(session: Session) -> str:
    digest = sha256(f"{session.user_id} {session.project_id}".encode()).hexdigest()
    return LINK_KEY_PREFIX + digest[:15].upper()


def _key_path(session: Session) -> tuple[str, ...]:
    return "identity", "users", session.user_id, "credentials", "OS-EC2", _key_id(session)


async def _find_key(context: PageContext) -> Credentials | None:
    try:
        key = await context.get_one(*_key_path(context.session))
    except HttpError as error:
        if error.status != 404:
            raise
        return None
    # Anybody can create a key with any id, and administrators can read the keys of others.
    if (key["user_id"], key["tenant_id"]) != (context.session.user_id, context.session.project_id):
        raise HttpError(409, f"The access key {key['access']} is not yours. Delete it first.")
    return Credentials(key["access"], key["secret"])


async def _create_key(context: PageContext, secret: str) -> Credentials:
    session, key_id = context.session, _key_id(context.session)
    credential = {
        "type": "ec2",
        "user_id": session.user_id,
        "project_id": session.project_id,
        "blob": json.dumps({"access": key_id, "secret": secret}),
    }
    await context.call("POST", "identity", "credentials", body={"credential": credential})
    return Credentials(key_id, secret)
