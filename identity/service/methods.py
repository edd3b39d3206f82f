"""The authentication methods. Every failure gives the same answer and takes the same time."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import Any, NamedTuple, TypeAlias

from sqlalchemy import select

from identity.credentials.passwords import is_secret
from identity.credentials.totp import is_passcode
from identity.defaults import ADMIN, DEFAULT_DOMAIN_ID
from identity.driver.interface import ReadOnlyError, User
from identity.driver.remote import DirectoryQuery
from identity.errors import ForbiddenError, NotFoundError, UnknownCallerError, expected
from identity.model.delegation import ApplicationCredentialRow, application_credentials, credentials
from identity.rbac.roles import SYSTEM
from identity.roster.bearer import RefusedBearerError
from identity.roster.entries import EntryKind
from identity.service import access_keys, federation, projects, tokens, users
from identity.service.authenticator import Authenticator
from identity.service.transaction import Transaction

NOBODY = "$scrypt$ln=14,r=8,p=5$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
"""The passwords of unknown users are compared with this hash, so that the time is the same."""
ACTIVE_NOTED_S = 86_400
"""Precision of the recorded time of a user's last login."""
_KEY_LENGTH_MAX = 400
"""Longer than any id or name. Longer made-up names are cut, so that they cannot fill the memory."""


class Proof(NamedTuple):
    """The result of a successful authentication: the user, and the limits on the new token.

    Attributes:
        user_id: the user.
        methods: the methods that proved it.
        chain: audit id of the chain's first token, if a token was the proof.
        expires_s: latest expiry of the new token; 0 for no such limit.
        project_id: the only project that the new token can be for, if limited.
        application_credential_id: the application credential that was used, if any.
        is_system: whether the proof was a token for the system, which gives no tokens for projects.
    """

    user_id: str
    methods: tuple[str, ...]
    chain: str = ""
    expires_s: int = 0
    project_id: str = ""
    application_credential_id: str = ""
    is_system: bool = False


Method: TypeAlias = Callable[[Authenticator, Mapping[str, Any], str], Awaitable[Proof]]
"""Takes the client's data for the method, and the client's address."""


async def by_password(identity: Authenticator, data: Mapping[str, Any], address: str) -> Proof:
    """Authenticate a user by name or id, and password.

    Raises:
        UnknownCallerError: user or password is wrong, or the user may not log in now.
    """
    selector = _user_part(data, "password")
    user = await check_password(identity, selector, str(selector.get("password", "")), address)
    expires_s = user.passwords[-1].expires_s if user.passwords else None
    if expires_s is not None and expires_s <= identity.now_s():
        raise UnknownCallerError(
            "the password has expired",
            f"The password is expired and needs to be changed for user: {user.id}.",
        )
    return Proof(user.id, ("password",))


async def check_password(
    identity: Authenticator, selector: Mapping[str, Any], password: str, address: str
) -> User:
    """Return the user with this password, even if the password has expired.

    Args:
        selector: "id", or "name" and "domain".
        password: the password from the client.

    Raises:
        UnknownCallerError: user or password is wrong, or the user may not log in now.
    """
    key, user, is_shadow = await identity.read(_find_person, selector)
    identity.admit_guess(key, address)
    settings, now_s = identity.settings, identity.now_s()
    if user is not None and users.is_locked_out(user, settings, now_s):
        raise UnknownCallerError(
            "too many wrong passwords", f"The account is locked for user: {user.id}."
        )
    is_right = await _is_password(identity, user, password, is_shadow=is_shadow)
    identity.admit_guess(key, address)  # again: concurrent attempts may have failed
    if user is None or not is_right:
        identity.note_guess(key, address)
        if user is not None and settings.lockout_failures:
            await identity.write_locally(_note_failure, user.id)
        raise UnknownCallerError("user or password are wrong")
    if not users.is_usable(user, settings, now_s):
        raise UnknownCallerError(
            "the user is disabled", f"The account is disabled for user: {user.id}."
        )
    if user.failures or user.active_s + ACTIVE_NOTED_S < now_s:
        await identity.write_locally(_note_success, user.id)
    return user


async def _is_password(
    identity: Authenticator, user: User | None, password: str, *, is_shadow: bool
) -> bool:
    """Return whether a password is a user's. It takes the same time if there is no such user."""
    if user is not None and is_shadow:
        query = DirectoryQuery(user.domain_id, "is_password", (user, password))
        return bool(await identity.ask(query))
    stored_hash = user.passwords[-1].hash if user is not None and user.passwords else NOBODY
    return await identity.run_slow(is_secret, password, stored_hash)


async def by_token(identity: Authenticator, data: Mapping[str, Any], _address: str) -> Proof:
    """Authenticate a user by a valid token. The new token expires when that one does.

    Raises:
        NotFoundError: the token is not valid.
        ForbiddenError: the token carries delegated rights, and so gives no new token.
    """
    token = data.get("id")
    if not isinstance(token, str):
        raise expected("id", "token")
    try:
        claim, _ = identity.tokens.identify(token, identity.now_s())
    except RefusedBearerError as error:
        raise NotFoundError("token", "", "Failed to validate token") from error
    if claim.is_delegated:
        raise ForbiddenError
    methods = claim.methods if "token" in claim.methods else (*claim.methods, "token")
    return Proof(
        claim.user_id,
        methods,
        claim.audit_ids[-1],
        claim.expires_s,
        is_system=claim.target == SYSTEM,
    )


async def by_application_credential(
    identity: Authenticator, data: Mapping[str, Any], address: str
) -> Proof:
    """Authenticate a user by an application credential, given by its id, or by its user and name.

    Raises:
        UnknownCallerError: the credential or its secret is wrong, or it has expired.
    """
    key, row = await identity.read(_find_application_credential, data)
    identity.admit_guess(key, address)
    stored_hash = NOBODY if row is None else row["secret_hash"]
    is_right = await identity.run_slow(is_secret, str(data.get("secret", "")), stored_hash)
    identity.admit_guess(key, address)
    if row is None or not is_right:
        identity.note_guess(key, address)
        raise UnknownCallerError("application credential or secret are wrong")
    if row["expires_s"] is not None and row["expires_s"] <= identity.now_s():
        raise UnknownCallerError("the application credential has expired")
    return Proof(
        row["user_id"],
        ("application_credential",),
        expires_s=int(row["expires_s"] or 0),
        project_id=row["project_id"],
        application_credential_id=row["id"],
    )


async def by_totp(identity: Authenticator, data: Mapping[str, Any], address: str) -> Proof:
    """Authenticate a user by a one-time password from the user's device.

    Raises:
        UnknownCallerError: user or code is wrong.
    """
    selector = _user_part(data, "totp")
    key, user, secrets = await identity.read(_find_totp, selector)
    identity.admit_guess(key, address)
    passcode, now_s = str(selector.get("passcode", "")), identity.now_s()
    matches = [is_passcode(passcode, one, now_s) for one in secrets]
    if user is None or not any(matches):
        identity.note_guess(key, address)
        raise UnknownCallerError("user or passcode are wrong")
    return Proof(user.id, ("totp",))


async def by_sign_in_code(identity: Authenticator, data: Mapping[str, Any], _address: str) -> Proof:
    """Authenticate the first administrator by the code of a sign-in link, which is then used up.

    Raises:
        UnknownCallerError: the code is wrong, used or expired, or the user may not log in now.
    """
    code, codes = data.get("code") if isinstance(data, Mapping) else None, identity.sign_in_codes
    if not isinstance(code, str):
        raise expected("code", "sign_in_code")
    if codes is not None and (signed := codes.verify(code)):
        is_valid = await identity.write_locally(tokens.use_once, *signed)
    else:
        is_valid = codes is not None and codes.redeem(code)
    if not is_valid:
        raise UnknownCallerError("the sign-in code is wrong, used or expired")
    user = await identity.read(_find_user, {"name": ADMIN, "domain": {"id": DEFAULT_DOMAIN_ID}})
    if user is None or not users.is_usable(user, identity.settings, identity.now_s()):
        raise UnknownCallerError(f"the user {ADMIN} is deleted or disabled")
    return Proof(user.id, ("external",))


async def by_id_token(identity: Authenticator, data: Mapping[str, Any], _address: str) -> Proof:
    """Authenticate a user by a token of an OpenID Connect provider, and map its claims to roles.

    Raises:
        NotFoundError: there is no such provider for signing in.
        InvalidIdTokenError: the token is not valid.
        UnknownCallerError: no rule admits the user, or the user may not log in now.
        ProviderUnavailableError: the provider's keys cannot be fetched.
    """
    for field in ("identity_provider", "token"):
        if not isinstance(data, Mapping) or not isinstance(data.get(field), str):
            raise expected(field, "mapped")
    provider = identity.providers.get(data["identity_provider"])
    if provider is None or not provider.settings.rules:
        raise NotFoundError("identity provider", data["identity_provider"][:_KEY_LENGTH_MAX])
    token, settings = await provider.verify(data["token"]), provider.settings
    token.check_audience((settings.client_id, *settings.audiences))
    user_id = await identity.write_locally(federation.sign_in, provider.name, settings, token)
    if user_id is None:
        message = "Your account has no access to this cloud. Ask the cloud's operator."
        raise UnknownCallerError("no rule matches the token's claims", message)
    return Proof(user_id, ("mapped",))


METHODS: Mapping[str, Method] = MappingProxyType(
    {
        "password": by_password,
        "token": by_token,
        "application_credential": by_application_credential,
        "totp": by_totp,
        "mapped": by_id_token,
        "sign_in_code": by_sign_in_code,
    }
)


def _user_part(data: Mapping[str, Any], method: str) -> Mapping[str, Any]:
    user = data.get("user")
    if not isinstance(user, Mapping):
        raise expected("user", method)
    if not user.get("id") and not user.get("name"):
        raise expected("id or name", "user")
    if not user.get("id") and not isinstance(user.get("domain"), Mapping):
        raise expected("domain", "user")
    return user


def _find_user(tx: Transaction, selector: Mapping[str, Any]) -> User | None:
    """Return a user in the current state, if the user's domain is enabled."""
    user_id = str(selector.get("id") or "")
    if user_id:
        known = tx.directory.known_user(user_id)
        domain_id = "" if known is None else known.domain_id
    else:
        domain_id = domain_id_of(tx, selector["domain"])
    if not domain_id or not projects.get_domain(tx, domain_id)["enabled"]:
        return None
    if user_id:
        return tx.directory.user(user_id)
    return tx.directory.user_named(domain_id, str(selector["name"]))


def _throttle_key(tx: Transaction, selector: Mapping[str, Any], user: User | None) -> str:
    """Return the key for counting guesses. It is the same however a client names the user."""
    if user is not None:
        key = (user.domain_id, user.name)
    elif selector.get("id"):
        key = ("", str(selector["id"]))
    else:
        key = (domain_id_of(tx, selector["domain"]), str(selector["name"]))
    return "/".join(key)[:_KEY_LENGTH_MAX]


def domain_id_of(tx: Transaction, selector: Mapping[str, Any]) -> str:
    """Return the id of a domain given by "id" or "name"; empty if there is none."""
    try:
        if selector.get("id"):
            return projects.get_domain(tx, str(selector["id"]))["id"]
        return projects.domain_named(tx, str(selector.get("name")))["id"]
    except NotFoundError:
        return ""


def _find_person(tx: Transaction, selector: Mapping[str, Any]) -> tuple[str, User | None, bool]:
    """Return the login throttle's key, the user if one exists, and whether it is an LDAP user."""
    user = _find_user(tx, selector)
    is_shadow = user is not None and tx.directory.shadow(user.id) is not None
    return _throttle_key(tx, selector, user), user, is_shadow


def _note_failure(tx: Transaction, user_id: str) -> None:
    user = users.find(tx, user_id)
    with suppress(ReadOnlyError):  # a read-only directory counts logins itself
        tx.directory.put_user(user._replace(failures=user.failures + 1, failed_s=tx.now_s))


def _note_success(tx: Transaction, user_id: str) -> None:
    """Record a login, and update the user's entry in the roster."""
    if tx.directory.record_login(users.find(tx, user_id), tx.now_s):
        tx.stale.add(EntryKind.USER + user_id)


def _find_application_credential(
    tx: Transaction, selector: Mapping[str, Any]
) -> tuple[str, ApplicationCredentialRow | None]:
    table = application_credentials.c
    if selector.get("id"):
        key = str(selector["id"])[:_KEY_LENGTH_MAX]
        condition = table.id == str(selector["id"])
    elif selector.get("name"):
        owner = _user_part(selector, "application_credential")
        user = _find_user(tx, owner)
        key = _throttle_key(tx, owner, user)
        if user is None:
            return key, None
        condition = (table.user_id == user.id) & (table.name == str(selector["name"]))
    else:
        raise expected("id or name", "application credential")
    row = tx.row(select(application_credentials).where(condition), ApplicationCredentialRow)
    return key, row


def _find_totp(tx: Transaction, selector: Mapping[str, Any]) -> tuple[str, User | None, list[str]]:
    user = _find_user(tx, selector)
    key = _throttle_key(tx, selector, user)
    if user is None or not users.is_usable(user, tx.settings, tx.now_s):
        return key, None, []
    condition = (credentials.c.user_id == user.id) & (credentials.c.type == "totp")
    return key, user, [one["blob"] for one in access_keys.find(tx, condition)]
