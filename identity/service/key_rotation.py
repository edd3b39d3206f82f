"""Replaces what a retired cluster secret reveals: the keys of tokens, and the initial passwords.

This must not happen before the retirement. Until then, the old secret can still get a new token.
"""

from __future__ import annotations

from collections.abc import Callable

import trio

from atoll.crypto.cluster_secret import Secret, versions_of
from atoll.exposures import Exposure
from atoll.reconciler import Report
from identity.credentials.passwords import FOR_MACHINES, hash_secret, is_secret
from identity.defaults import DEFAULT_DOMAIN_ID, Passwords
from identity.driver.interface import User
from identity.model.delegation import credentials
from identity.roster.tokens import retirement_id
from identity.service import tokens, users
from identity.service.transaction import Transaction
from identity.service.transactions import Transactions

INTERVAL_S = 5.0
_NEVER_S = 2**31 - 1


class KeyRotation:
    """A duty that does nothing until a version of the secret is retired.

    Args:
        passwords_of: returns the initial passwords that a version gives.
    """

    def __init__(
        self, identity: Transactions, secret: Secret, passwords_of: Callable[[bytes], Passwords]
    ) -> None:
        self._identity = identity
        self._secret = secret
        self._passwords_of = passwords_of
        self._retired: tuple[bytes, ...] = ()

    async def run_once(self) -> Report:
        """Catch up with the secret. On cancel: the next run continues."""
        versions = versions_of(self._secret)
        if versions.retired != self._retired:
            former = [self._passwords_of(version)._asdict() for version in versions.retired]
            for name, password in self._passwords_of(versions.accepted[0])._asdict().items():
                await self._replace_password(name, [one[name] for one in former], password)
            await self._identity.write(_replace_keys, retirement_id(versions))
            self._retired = versions.retired
        return {}

    async def _replace_password(self, name: str, former: list[str], password: str) -> None:
        user = await self._identity.read(_first_user, name)
        if user is None or not user.passwords:
            return
        matches = (is_secret(one, user.passwords[-1].hash) for one in former)
        if await trio.to_thread.run_sync(any, matches):
            await self._identity.write(_set_password, user, password)


def kept_credentials(tx: Transaction) -> list[Exposure]:
    """Return EC2 credentials, TOTP secrets and the like. Of other secrets there are only hashes."""
    return [
        Exposure("credential", f"{row['id']} ({row['type']}) of user {row['user_id']}")
        for row in tx.where(credentials)
    ]


def _first_user(tx: Transaction, name: str) -> User | None:
    return tx.directory.user_named(DEFAULT_DOMAIN_ID, name)


def _set_password(tx: Transaction, user: User, password: str) -> None:
    if users.find(tx, user.id).passwords == user.passwords:
        users.update(tx, user.id, {}, hash_secret(password, FOR_MACHINES, tx.random))


def _replace_keys(tx: Transaction, retirement: str) -> None:
    if tokens.use_once(tx, retirement, _NEVER_S):
        tokens.replace_keys(tx)
