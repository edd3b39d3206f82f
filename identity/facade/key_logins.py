"""Logins of IAM users, who give an access key and its secret instead of a name and a password.

A login is not a token: no API accepts it. Its holder, the dashboard, must keep it from being
forged, and exchanges it for a session of the store at each request.
"""

from __future__ import annotations

import hmac
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from atoll.aws.signer import Credentials
from atoll.failures import UnauthenticatedError, UnavailableError
from atoll.log import get_logger
from identity.facade import Identity
from identity.roster.bearer import RefusedBearerError, check_project_enabled
from identity.roster.entries import EntryKind, entry_key
from identity.service import tokens

if TYPE_CHECKING:
    from storage.services.iam import IamUser

LOOKUP_DEADLINE_S: Final = 3.0
"""Short, because operators must be able to sign in with a password while the store is down."""
_ID_BYTES: Final = 16

log = get_logger(part="identity")


class KeyLogin(NamedTuple):
    """A login. It lacks the key's secret.

    Attributes:
        id: by which it is revoked.
        fingerprint: changes with the key's secret and with its user.
    """

    id: str
    access_key: str
    fingerprint: str
    issued_s: int
    expires_s: int


class LoginCredentials(NamedTuple):
    """The credentials of a login.

    Attributes:
        session: signs the requests that are sent for the client.
        key: the access key itself, which signs links that outlive the login.
    """

    session: Credentials
    key: Credentials


async def log_in(
    identity: Identity, access_key: str, secret: str, address: str
) -> tuple[KeyLogin, IamUser] | None:
    """Return a new login and its user; None unless this is a valid key of an IAM user.

    Raises:
        TooManyError: the client has sent too many wrong secrets for this key.
    """
    user = None
    with suppress(UnavailableError):
        user = await _find_user(identity, access_key, LOOKUP_DEADLINE_S)
    if user is None:
        return None
    identity.admit_guess(f"access key {access_key}", address)
    if not hmac.compare_digest(user.key.secret.encode(), secret.encode(errors="replace")):
        identity.note_guess(f"access key {access_key}", address)
        return None
    log.always("IAM user signed in", user=user.name, project_id=user.project_id, address=address)
    if identity.key_usage is not None:  # the requests of sessions do not count as uses
        identity.key_usage.record(user.key.identity.account, access_key, "signin")
    id_ = identity.world.random.randbytes(_ID_BYTES).hex()
    now_s = int(identity.now_s())
    expires_s = now_s + identity.settings.token_lifetime_s
    return KeyLogin(id_, access_key, _fingerprint(id_, user), now_s, expires_s), user


async def credentials_of(
    identity: Identity, login: KeyLogin, address: str, *, is_encrypted: bool
) -> LoginCredentials:
    """Return the credentials for a request of a client.

    The session carries the client's address and transport. Otherwise the conditions of policies
    would test those of the dashboard, which may be allowed more.

    Raises:
        UnauthenticatedError: the login was revoked, or its key or user is disabled or gone.
        UnavailableError: the store does not respond.
    """
    with identity.roster.view() as view:
        if view.get(entry_key(EntryKind.REVOCATION, login.id)) is not None:
            raise UnauthenticatedError("The login was revoked.")
    user = await _find_user(identity, login.access_key)
    if user is None or _fingerprint(login.id, user) != login.fingerprint:
        await log_out(identity, login)  # enabling the key again must not bring it back
        raise UnauthenticatedError("The access key is no longer valid.")
    context = {"aws:sourceip": (address,) if address else ()}
    if not is_encrypted:
        context["aws:securetransport"] = ("false",)
    session = (await identity.iam()).session_of(user.key, login.issued_s, login.expires_s, context)
    return LoginCredentials(session, Credentials(login.access_key, user.key.secret))


async def log_out(identity: Identity, login: KeyLogin) -> None:
    """Revoke a login; idempotent."""
    await identity.write(tokens.revoke, login.id, login.expires_s)


async def _find_user(
    identity: Identity, access_key: str, deadline_s: float | None = None
) -> IamUser | None:
    user = await (await identity.iam()).find_user(access_key, deadline_s)
    if user is not None:
        with identity.roster.view() as view:
            try:
                check_project_enabled(view, user.project_id)
            except RefusedBearerError:
                return None
    return user


def _fingerprint(login_id: str, user: IamUser) -> str:
    text = f"{user.key.id} {user.key.secret}"
    return hmac.digest(login_id.encode(), text.encode(), "sha256").hex()
