"""Who signed a request with an access key (AWS Signature Version 4).

Clients of some services sign their requests instead of sending a token. Keys are those of identity
(`openstack ec2 credentials create`) and those of `users.toml`. The user `demo:admin` of that file
is the user `admin` here, in the project `demo`, and has no administrator's rights. IAM's
users and all sessions are looked up in the store.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from hashlib import sha256
from typing import TYPE_CHECKING, NamedTuple

from starlette.requests import Request

from atoll.aws.principal import Principal
from atoll.aws.signer import Credentials
from atoll.failures import UnauthenticatedError
from atoll.http import Scope
from atoll.log import get_logger
from atoll.policy import NOBODY, Caller
from atoll.policy.caller import ADMIN
from identity.credentials.callers import caller_of_bearer
from identity.credentials.fixed_users import FixedUsers
from identity.defaults import DEFAULT_DOMAIN_ID
from identity.errors import NotFoundError
from identity.rbac.roles import PROJECT
from identity.roster.bearer import Bearer, RefusedBearerError, bearer_of_key, check_project_enabled
from identity.roster.entries import KeyEntry
from identity.service import access_keys
from identity.service.authenticator import Authenticator
from identity.service.transaction import Transaction
from identity.tokens.claim import Claim
from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.auth.key_usage import KeyUsage
from storage.auth.users_file import User
from storage.s3.errors import S3Error
from storage.s3.signing.request import SignedRequest
from storage.s3.signing.scheme import read_claim
from storage.s3.signing.v4 import ClaimV4

if TYPE_CHECKING:
    from storage.services.iam import Iam

OWNER = "admin"
"""The role in `users.toml` that makes a user the owner of an account."""

log = get_logger(part="identity")


class KeySources(Authenticator):
    """Identity's tables, and the other places that have access keys.

    Attributes:
        fixed_users: the users of `users.toml`.
        iam: returns IAM's users, roles and sessions, which the store keeps.
    """

    fixed_users: FixedUsers
    iam: Callable[[], Awaitable[Iam]]
    key_usage: KeyUsage | None = None


class _Key(NamedTuple):
    """An access key, or the key of a session.

    Attributes:
        secret: signs requests.
        entry: whose it is.
        is_known_here: whether it is a key of identity. Others give no administrator's rights.
        principal: the policies that restrict it, if any.
        is_of_iam: whether its owner is a user or role of IAM, whom identity does not know.
    """

    secret: str
    entry: KeyEntry
    is_known_here: bool
    principal: Principal | None = None
    is_of_iam: bool = False


async def find_signer(identity: KeySources, request: Request, service: str) -> Caller:
    """Return who signed a request, or `NOBODY` if it is not signed.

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
        return NOBODY
    signed = SignedRequest(
        scope["method"], scope["raw_path"], scope["query_string"], scope["headers"]
    )
    try:
        claim = read_claim(signed, allow_v2=False)
        if not isinstance(claim, ClaimV4):
            return NOBODY
        await identity.catch_up()
        key = await _find_key(identity, claim.access_key, claim.token, scope)
        # A cloud is one region, whatever its clients call that.
        claim.check_terms(signed, int(identity.now_s()), claim.credential.region, service)
        claim.check_signature(signed, key.secret, sha256(body).hexdigest().encode("ascii"))
    except S3Error as error:
        raise UnauthenticatedError(error.message) from error
    if identity.key_usage is not None and not claim.token:
        identity.key_usage.record(ACCOUNT_PREFIX + key.entry.project_id, claim.access_key, service)
    return _caller_of(identity, key, claim.access_key, scope, service)


async def caller_of_session(identity: KeySources, session: Credentials, service: str) -> Caller:
    """Return the caller for a request with a session's credentials that this process sends itself.

    Raises:
        UnauthenticatedError: the session's user or role is gone.
    """
    scope: Scope = {"headers": (), "method": "POST", "path": "/"}
    key = await _find_key(identity, session.access_key, session.token, scope)
    return _caller_of(identity, key, session.access_key, scope, service)


def _caller_of(
    identity: KeySources, key: _Key, access_key: str, scope: Scope, service: str
) -> Caller:
    entry, now_s = key.entry, identity.now_s()
    try:
        with identity.roster.view() as view:
            if key.is_of_iam and key.principal is not None:
                check_project_enabled(view, entry.project_id)
                return Caller(
                    user_id=entry.user_id,
                    user_name=key.principal.arn,
                    roles=frozenset(identity.settings.iam_roles) - {ADMIN},
                    project_id=entry.project_id,
                    principal=key.principal,
                )
            bearer = bearer_of_key(view, entry, now_s)
    except RefusedBearerError as refusal:
        log.debug("access key refused", reason=str(refusal))
        raise UnauthenticatedError(
            f"The user of the access key {access_key} has no rights here."
        ) from refusal
    caller = caller_of_bearer(bearer, scope, service, _claim_of(entry, bearer, int(now_s)))
    caller = replace(caller, principal=key.principal)
    return caller if key.is_known_here else caller.without_administration()


def _claim_of(entry: KeyEntry, bearer: Bearer, now_s: int) -> Claim:
    """Return the token claim that is equivalent to an access key's rights."""
    is_trust = bearer.delegation is not None and not bearer.delegation.name
    trust_id, credential_id = (entry.delegation_id, "") if is_trust else ("", entry.delegation_id)
    target = PROJECT + entry.project_id
    return Claim(
        entry.user_id, ("ec2credential",), target, now_s, now_s, (), trust_id, credential_id
    )


async def _find_key(identity: KeySources, access_key: str, token: str, scope: Scope) -> _Key:
    """Look up a key: in `users.toml` first, as the object store does, then in SQL, then in IAM."""
    if not token and (key := await _find_own_key(identity, access_key)):
        return key
    iam = await identity.iam()
    signatory = await iam.find_signatory(access_key, token, scope)
    if signatory.owner_id:
        entry = KeyEntry(b"", signatory.owner_id, signatory.project_id)
        return _Key(signatory.secret, entry, False, signatory.principal, is_of_iam=True)
    if signatory.parent_key:
        key = await _find_own_key(identity, signatory.parent_key)
    else:
        key = await _key_of(identity, iam.users[signatory.user])
    if key is None:
        raise UnauthenticatedError(f"There is no access key {access_key[:128]}.")
    return key._replace(secret=signatory.secret, principal=signatory.principal)


async def _find_own_key(identity: KeySources, access_key: str) -> _Key | None:
    user = await identity.fixed_users.find(access_key)
    if user is not None:
        return await _key_of(identity, user)
    try:
        key = await identity.read(access_keys.get_key, access_key)
    except NotFoundError:
        return None
    entry = KeyEntry(b"", key.user_id, key.project_id, key.delegation_id)
    return _Key(key.secret, entry, is_known_here=True)


async def _key_of(identity: KeySources, user: User) -> _Key:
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
