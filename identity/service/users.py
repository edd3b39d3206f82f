"""Users, and the rules for their passwords.

Callers compute the hashes of passwords, because that takes longer than a transaction may last.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace

from atoll.json_types import Json
from atoll.listing import Page
from atoll.times import TimeFormat, format_time
from identity.credentials.passwords import SECRET_SIZE_BYTES_MAX, is_secret
from identity.driver import query
from identity.driver.interface import NameTakenError, Password, ReadOnlyError, User
from identity.driver.query import ALL, Truncated
from identity.errors import ForbiddenError, InvalidError, NotFoundError, duplicate
from identity.roster.entries import EntryKind
from identity.service import projects
from identity.service.options import (
    IGNORE_EXPIRY,
    IGNORE_FIRST_USE,
    IGNORE_INACTIVITY,
    IGNORE_LOCKOUT,
    LOCK_PASSWORD,
    OF_USERS,
    merged,
)
from identity.service.records import UserView, with_extra
from identity.service.transaction import Transaction
from identity.settings import IdentitySettings

DAY_S = 86_400
PASSWORD_EXPIRY = "password_expires_at"  # noqa: S105
_OWN_FIELDS = frozenset(("id", "name", "domain_id", "enabled", "default_project_id", "options"))


def show(user: User) -> UserView:
    """Return a user as the API shows it."""
    expires_s = user.passwords[-1].expires_s if user.passwords else None
    view: UserView = {
        "id": user.id,
        "name": user.name,
        "domain_id": user.domain_id,
        "enabled": user.enabled,
        "options": user.options,
        "password_expires_at": None
        if expires_s is None
        else format_time(int(expires_s), TimeFormat.MICROSECONDS_NO_ZONE),
    }
    if user.default_project_id:
        view["default_project_id"] = user.default_project_id
    return with_extra(view, user.extra)


def find(tx: Transaction, user_id: str) -> User:
    """Return a user without querying LDAP; for an LDAP user, the locally stored copy.

    Raises:
        NotFoundError: it does not exist.
    """
    user = tx.directory.known_user(user_id)
    if user is None:
        raise NotFoundError("user", user_id)
    return user


def get(tx: Transaction, user_id: str) -> UserView:
    """Return a user as the API shows it.

    Raises:
        NotFoundError: it does not exist.
        DirectoryError: the server that keeps the user cannot answer.
    """
    user = tx.directory.user(user_id)
    if user is None:
        raise NotFoundError("user", user_id)
    return show(user)


def list_all(tx: Transaction, page: Page = ALL) -> list[UserView]:
    """Return users by name."""
    by_expiry = tuple(f for f in page.filters if f.name == PASSWORD_EXPIRY)
    if by_expiry:  # which directories cannot filter by
        rest = tuple(f for f in page.filters if f not in by_expiry)
        users = tx.directory.users(replace(ALL, filters=rest))
        views = query.select(map(show, users), replace(page, filters=by_expiry))
    else:
        users = tx.directory.users(page)
        views = [show(user) for user in users]
    return Truncated(views) if isinstance(users, Truncated) else views


def create(tx: Transaction, ref: Json, password_hash: str | None) -> UserView:
    """Create a user.

    Args:
        ref: attributes, without "password".
        password_hash: hash of the first password, if there is one.

    Raises:
        NotFoundError: the domain or default project does not exist.
        ConflictError: the name is taken.
    """
    projects.get_domain(tx, ref["domain_id"])
    user = User(
        id=ref.get("id") or tx.new_id(),
        name=ref["name"].strip(),
        domain_id=ref["domain_id"],
        enabled=ref.get("enabled", True),
        default_project_id=_default_project(tx, ref.get("default_project_id")),
        options=merged({}, ref.get("options", {}), OF_USERS),
        extra=_extra(ref),
        created_s=tx.now_s,
        active_s=tx.now_s,
    )
    if password_hash is not None:
        user = with_password(user, password_hash, tx.settings, tx.now_s, is_own_choice=False)
    put(tx, user)
    return show(user)


def update(tx: Transaction, user_id: str, changes: Json, password_hash: str | None) -> UserView:
    """Change a user. Disabling the user or setting a password invalidates the user's tokens.

    Raises:
        NotFoundError: there is no such user or default project.
        InvalidError: the change is not possible.
        ConflictError: the new name is taken.
    """
    old = find(tx, user_id)
    if changes.get("domain_id", old.domain_id) != old.domain_id:
        raise InvalidError("Cannot change Domain ID")
    if changes.get("id", old.id) != old.id:
        raise InvalidError("Cannot change user ID")
    user = old._replace(
        name=changes.get("name", old.name).strip(),
        enabled=changes.get("enabled", old.enabled),
        options=merged(old.options, changes.get("options", {}), OF_USERS),
        extra={**old.extra, **_extra(changes)},
    )
    if "default_project_id" in changes:
        project_id = _default_project(tx, changes["default_project_id"])
        user = user._replace(default_project_id=project_id)
    if user.enabled and not old.enabled:
        user = user._replace(active_s=tx.now_s)
    if old.enabled and not user.enabled:
        user = user._replace(valid_from_s=_from_now(tx))
    if password_hash is not None:
        user = with_password(user, password_hash, tx.settings, tx.now_s, is_own_choice=False)
        user = user._replace(valid_from_s=_from_now(tx), failures=0)
    put(tx, user)
    return show(user)


def set_own_password(tx: Transaction, user_id: str, password_hash: str) -> None:
    """Set a password that the user chose. This invalidates the user's tokens."""
    user = find(tx, user_id)
    user = with_password(user, password_hash, tx.settings, tx.now_s, is_own_choice=True)
    put(tx, user._replace(valid_from_s=_from_now(tx), failures=0))


def revoke_tokens(tx: Transaction, user_id: str) -> None:
    """Invalidate all tokens of a user."""
    tx.directory.revoke_tokens(find(tx, user_id), _from_now(tx))
    tx.stale.add(EntryKind.USER + user_id)


def put(tx: Transaction, user: User) -> None:
    """Store a user.

    Raises:
        ConflictError: the name is taken.
        ForbiddenError: the directory is read-only.
    """
    try:
        tx.directory.put_user(user)
    except NameTakenError as error:
        raise duplicate("user", user.name, user.domain_id) from error
    except ReadOnlyError as error:
        raise ForbiddenError from error
    tx.stale.add(EntryKind.USER + user.id)


def _from_now(tx: Transaction) -> int:
    """Return the earliest issue time of valid tokens that revokes all existing ones.

    It includes the current second, because tokens only store full seconds.
    """
    return int(tx.now_s) + 1


def _extra(ref: Json) -> Json:
    hidden = _OWN_FIELDS | {"password", "password_expires_at", "links"}
    return {name: value for name, value in ref.items() if name not in hidden}


def _default_project(tx: Transaction, project_id: str | None) -> str | None:
    if project_id and projects.get(tx, project_id)["is_domain"]:
        raise InvalidError(f"User's default project ID cannot be a domain ID: {project_id}")
    return project_id or None


# The functions below are about passwords.


def check_new_password(password: str, settings: IdentitySettings) -> None:
    """Check that a new password is acceptable.

    Raises:
        InvalidError: it does not match the operator's pattern.
        ForbiddenError: it is too long.
    """
    if len(password.encode("utf-8", "surrogatepass")) > SECRET_SIZE_BYTES_MAX:
        raise ForbiddenError(
            f"The password length must be less than or equal to {SECRET_SIZE_BYTES_MAX}. The "
            "server could not comply with the request because the password is invalid."
        )
    if settings.password_pattern and not re.match(settings.password_pattern, password):
        raise InvalidError(
            "Password validation error: The password does not match the requirements: "
            f"{settings.password_pattern_description}."
        )


def check_own_change(user: User, settings: IdentitySettings, now_s: float) -> None:
    """Check that a user may change their own password now.

    Raises:
        InvalidError: the user may not change it now, or not at all.
    """
    if user.options.get(LOCK_PASSWORD):
        raise InvalidError(
            "You cannot change your password at this time due to password policy disallowing "
            "password changes. Please contact your administrator to reset your password."
        )
    if not user.passwords or not user.passwords[-1].is_own_choice:
        return
    left_s = user.passwords[-1].created_s + settings.password_age_days_min * DAY_S - now_s
    if left_s > 0:
        raise InvalidError(
            "You cannot change your password at this time due to the minimum password age. Once "
            f"you change your password, it must be used for {settings.password_age_days_min} "
            f"day(s) before it can be changed. Please try again in {int(left_s // DAY_S)} day(s) "
            "or contact your administrator to reset your password."
        )


def check_history(password: str, old: Iterable[Password], settings: IdentitySettings) -> None:
    """Check that a password is not one of the user's last ones. Blocks as long as several logins.

    Raises:
        InvalidError: it is one of them.
    """
    count = settings.password_history
    if count and any(is_secret(password, one.hash) for one in tuple(old)[-count:]):
        raise InvalidError(
            "The new password cannot be identical to a previous password. The total number which "
            f"includes the new password must be unique is {count}."
        )


def with_password(
    user: User, password_hash: str, settings: IdentitySettings, now_s: float, *, is_own_choice: bool
) -> User:
    """Return a user with a new password, and with as many old ones as the settings require."""
    expires_s: float | None = None
    if settings.password_expires_days and not user.options.get(IGNORE_EXPIRY):
        expires_s = now_s + settings.password_expires_days * DAY_S
    must_change = settings.password_change_on_first_use and not user.options.get(IGNORE_FIRST_USE)
    if must_change and not is_own_choice:
        expires_s = now_s
    new = Password(password_hash, now_s, expires_s, is_own_choice)
    kept = user.passwords[-settings.password_history :] if settings.password_history else ()
    return user._replace(passwords=(*kept, new))


def is_locked_out(user: User, settings: IdentitySettings, now_s: float) -> bool:
    """Return whether there were too many wrong passwords recently."""
    if not settings.lockout_failures or user.options.get(IGNORE_LOCKOUT):
        return False
    return user.failures >= settings.lockout_failures and now_s < user.failed_s + settings.lockout_s


def is_usable(user: User, settings: IdentitySettings, now_s: float) -> bool:
    """Return whether a user is enabled, and has not been inactive for too long."""
    days = settings.inactive_days_max
    is_away = bool(days) and 0 < user.active_s < now_s - days * DAY_S  # 0: checked elsewhere
    return user.enabled and (not is_away or bool(user.options.get(IGNORE_INACTIVITY)))


def groups_and_user(tx: Transaction, user_id: str) -> tuple[str, ...]:
    """Return the ids through which a user may have roles: the user's and the groups'."""
    return (user_id, *tx.directory.group_ids(user_id))
