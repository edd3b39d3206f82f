"""The users of every simulated cluster: one administrator for each account."""

from __future__ import annotations

from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.auth.users_file import User
from storage.simulation.doors.exchange import ACCOUNT

RESELLER = "AUTH_reseller"
"""The account whose user may create and delete other accounts."""
TENANTS = (
    "AUTH_buckets",
    "AUTH_transient",
    "AUTH_quota",
    "AUTH_sites",
    "AUTH_keys",
    "AUTH_import",
    "AUTH_replica",
)
"""Accounts for workloads whose containers must not count in `ACCOUNT`."""


def user_of(account: str) -> User:
    """Return the administrator of an account."""
    tenant = account.removeprefix(ACCOUNT_PREFIX)
    roles = frozenset(["reseller_admin" if account == RESELLER else "admin"])
    access_key = tenant.upper().ljust(20, "0")
    return User(f"{tenant}:client", "secret", account, roles, frozenset(), access_key, "s" * 40)


USERS = {user.name: user for user in map(user_of, (ACCOUNT, RESELLER, *TENANTS))}
USERS_FILE = "".join(
    f'[[user]]\nname = "{user.name}"\nkey = "{user.key}"\nroles = {sorted(user.roles)}\n'
    f'access_key = "{user.access_key}"\nsecret_key = "{user.secret_key}"\n'
    for user in USERS.values()
).encode()
"""The contents of users.toml."""
