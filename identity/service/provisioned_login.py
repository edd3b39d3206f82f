"""Lets the key of the settings `provision.*` sign in, as a user name and a password.

The key gets an administrator of its own. If it has the name of one of the first users, it sets that
user's password instead. Either lasts only as long as the settings name the key.
"""

from __future__ import annotations

import trio

from atoll.log import get_logger
from atoll.world import Random
from identity.credentials.passwords import FOR_MACHINES, FOR_PEOPLE, hash_secret, is_secret
from identity.defaults import DEFAULT_DOMAIN_ID, Passwords
from identity.driver.interface import User
from identity.errors import ConflictError, ForbiddenError
from identity.service import operators, users
from identity.service.options import IGNORE_EXPIRY, IGNORE_FIRST_USE
from identity.service.transaction import Transaction
from identity.service.transactions import Transactions

USER_ID = "provisioned"
_HOLDER = "password_holder"
"""An attribute of that user: the id of the user whose password is the secret."""

log = get_logger(part="identity")


async def provide_login(
    identity: Transactions, name: str, secret: str, first: Passwords, random: Random
) -> None:
    """Revoke the login of an earlier key, and create that of this one, if it has a name."""
    holder = await identity.read(_holder)
    if holder and holder.name != name:
        await identity.write(_revoke, holder, first)
    elif holder is not None and await trio.to_thread.run_sync(
        is_secret, secret, holder.passwords[-1].hash
    ):
        return
    if name:
        password_hash = await trio.to_thread.run_sync(hash_secret, secret, FOR_PEOPLE, random)
        try:
            await identity.write(_grant, name, password_hash)
        except (ConflictError, ForbiddenError) as error:  # a name in use, or an LDAP directory
            log.warning("the access key cannot sign in", user=name, reason=str(error))


def provisioned_name(tx: Transaction) -> str:
    """Return the name of the user whose password is the key's secret; empty if there is none."""
    holder = _holder(tx)
    return holder.name if holder else ""


def _holder(tx: Transaction) -> User | None:
    own = tx.directory.known_user(USER_ID)
    return tx.directory.known_user(own.extra[_HOLDER]) if own and own.extra.get(_HOLDER) else None


def _revoke(tx: Transaction, holder: User, first: Passwords) -> None:
    password = first._asdict().get(holder.name) or tx.random.randbytes(16).hex()
    users.update(tx, holder.id, {}, hash_secret(password, FOR_MACHINES, tx.random))
    users.update(tx, USER_ID, {_HOLDER: "", "enabled": False}, None)


def _grant(tx: Transaction, name: str, password_hash: str) -> None:
    if tx.directory.known_user(USER_ID) is None:
        own = {"id": USER_ID, "name": USER_ID, "domain_id": DEFAULT_DOMAIN_ID, "enabled": False}
        users.create(tx, own, None)
        operators.grant_administration(tx, USER_ID)
    named = tx.directory.user_named(DEFAULT_DOMAIN_ID, name) if name in Passwords._fields else None
    holder_id = named.id if named else USER_ID
    options = {IGNORE_EXPIRY: True, IGNORE_FIRST_USE: True}
    users.update(tx, holder_id, {"name": name, "enabled": True, "options": options}, password_hash)
    users.update(tx, USER_ID, {_HOLDER: holder_id}, None)
