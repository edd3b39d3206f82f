"""Who signed a request with an access key (AWS Signature Version 4).

Clients of some services sign their requests instead of sending a token. Keys are those of identity
(`openstack ec2 credentials create`) and those of `users.toml`. The user `demo:admin` of that file
is the user `admin` here, in the project `demo`, and has no administrator's rights.
"""

from __future__ import annotations

from hashlib import sha256
from typing import NamedTuple

from starlette.requests import Request

from atoll.failures import UnauthenticatedError
from atoll.log import get_logger
from identity.defaults import DEFAULT_DOMAIN_ID
from identity.errors import NotFoundError
from identity.facade import Identity
from identity.rbac.roles import PROJECT
from identity.roster.bearer import Bearer, RefusedBearerError, bearer_of_key
from identity.roster.entries import KeyEntry
from identity.service import access_keys
from identity.service.transaction import Transaction
from identity.tokens.claim import Claim
from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.auth.users_file import User
from storage.s3.errors import S3Error
from storage.s3.signing.request import SignedRequest
from storage.s3.signing.scheme import read_claim
from storage.s3.signing.v4 import ClaimV4

OWNER = "admin"
"""The role in `users.toml` that makes a user the owner of an account."""

log = get_logger(part="identity")


class Signer(NamedTuple):
    """Who signed a request.

    Attributes:
        bearer: the user, with the rights that the key carries.
        claim: what a token with these rights would say.
        is_known_here: whether it is a key of identity, and none of `users.toml`.
    """

    bearer: Bearer
    claim: Claim
    is_known_here: bool


class _Key(NamedTuple):
    """An access key.

    Attributes:
        secret: signs requests.
        entry: whose it is.
        is_known_here: see `Signer`.
    """

    secret: str
    entry: KeyEntry
    is_known_here: bool


async def find_signer(identity: Identity, request: Request, service: str) -> Signer | None:
    """Return who signed a request, or None if it is not signed.

    Args:
        identity: knows the keys.
        request: with its whole body in the scope, if clients of the service sign requests.
        service: the service's type, for which the request must be signed.

    Raises:
        UnauthenticatedError: the signature is not valid. The message says why.
    """
    scope = request.scope
    body = scope.get("atoll", {}).get("body")
    if body is None:
        return None
    signed = SignedRequest(
        scope["method"], scope["raw_path"], scope["query_string"], scope["headers"]
    )
    try:
        claim = read_claim(signed, allow_v2=False)
        if not isinstance(claim, ClaimV4):
            return None
        await identity.catch_up()
        key = await _find_key(identity, claim.access_key)
        # A cloud is one region, whatever its clients call that.
        claim.check_terms(signed, int(identity.now_s()), claim.credential.region, service)
        claim.check_signature(signed, key.secret, sha256(body).hexdigest().encode("ascii"))
    except S3Error as error:
        raise UnauthenticatedError(error.message) from error
    try:
        with identity.roster.view() as view:
            bearer = bearer_of_key(view, key.entry, identity.now_s())
    except RefusedBearerError as refusal:
        log.debug("access key refused", reason=str(refusal))
        raise UnauthenticatedError(
            f"The user of the access key {claim.access_key} has no rights here."
        ) from refusal
    return Signer(bearer, _claim_of(key.entry, bearer, int(identity.now_s())), key.is_known_here)


def _claim_of(entry: KeyEntry, bearer: Bearer, now_s: int) -> Claim:
    """Return the token claim that is equivalent to an access key's rights."""
    is_trust = bearer.delegation is not None and not bearer.delegation.name
    trust_id, credential_id = (entry.delegation_id, "") if is_trust else ("", entry.delegation_id)
    target = PROJECT + entry.project_id
    return Claim(
        entry.user_id, ("ec2credential",), target, now_s, now_s, (), trust_id, credential_id
    )


async def _find_key(identity: Identity, access_key: str) -> _Key:
    """Look up an access key: first in `users.toml`, as the object store does, then in SQL."""
    user = await identity.fixed_users.find(access_key)
    if user is not None:
        return await _key_of(identity, user)
    try:
        key = await identity.read(access_keys.get_key, access_key)
    except NotFoundError as error:
        raise UnauthenticatedError(f"There is no access key {access_key[:128]}.") from error
    entry = KeyEntry(b"", key.user_id, key.project_id, key.delegation_id)
    return _Key(key.secret, entry, is_known_here=True)


async def _key_of(identity: Identity, user: User) -> _Key:
    """Return the key of a user of `users.toml`, who must own the project's account."""
    name = user.name.partition(":")[2]
    found = await identity.read(_user_named, name) if OWNER in user.roles else None
    if found is None:
        raise UnauthenticatedError(
            f"The access key is that of {user.name} in users.toml, who is no user of identity."
        )
    project_id = user.account.removeprefix(ACCOUNT_PREFIX)
    return _Key(user.secret_key, KeyEntry(b"", found, project_id), is_known_here=False)


def _user_named(tx: Transaction, name: str) -> str | None:
    found = tx.directory.user_named(DEFAULT_DOMAIN_ID, name)
    return None if found is None else found.id
