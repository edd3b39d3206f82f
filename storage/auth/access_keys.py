"""Access keys: those in the file of users, and those created later in the store.

In the store, a key is an empty object in a container that belongs to the cluster itself. Its
metadata holds the secret, encrypted with the cluster's secret and bound to the key's id. Readers
lease the object, so a deletion waits until their leases have expired.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer
from atoll.world import Random, World
from storage.auth.authenticator import Identity
from storage.auth.keys import (
    ACCESS_KEY_FORM,
    ACCESS_KEY_RANDOM_BYTES,
    SECRET_KEY_RANDOM_BYTES,
    AccessKey,
    new_access_key,
    new_secret_key,
)
from storage.auth.static_users import identity_of
from storage.auth.users_file import User
from storage.model.errors import ObjectMissingError, PreconditionFailedError
from storage.model.listing import LIMIT_MAX, Query
from storage.model.object import ObjectRecord
from storage.model.reserved import ACCESS_KEYS, SYSTEM_ACCOUNT
from storage.model.timestamp import Timestamp
from storage.proxy.agreement.leases import Leases
from storage.proxy.agreement.request_scope import note_key_read, request_time
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container

KEYS_KNOWN_MAX = 4096
_CONTEXT = "atoll 2026 access key secret"
_USER, _SECRET = "user", "secret"


class KeyInfo(NamedTuple):
    """A key as shown in lists, without its secret.

    Attributes:
        access_key: its id.
        user: name of the user it belongs to.
        created: when it was created; None for a key from the file of users.
    """

    access_key: str
    user: str
    created: Timestamp | None


class AccessKeys:
    """The access keys of a cluster.

    Args:
        users: by name.
        world: randomness.
    """

    def __init__(
        self, engine: Engine, users: Mapping[str, User], secret: Secret, world: World
    ) -> None:
        self._engine = engine
        self._random = world.random
        self._sealer = stored_key_sealer(secret, world.random)
        self._identities = {user.name: identity_of(user) for user in users.values()}
        self._fixed = {key.access_key: key for key in _keys_of(users.values(), self._identities)}
        self._read = lru_cache(maxsize=KEYS_KNOWN_MAX)(self._decrypt)
        self._leases = Leases(self._look_up, engine.lease_terms.begin)

    async def find(self, access_key: str) -> AccessKey | None:
        """Return the key with an id, or None if there is no valid one."""
        fixed = self._fixed.get(access_key)
        if fixed is not None or not ACCESS_KEY_FORM.fullmatch(access_key):
            return fixed
        return await self._leases.record(access_key, request_time())

    async def _look_up(self, access_key: str) -> AccessKey | None:
        note_key_read()
        record = (await self._engine.look_up(SYSTEM_ACCOUNT, ACCESS_KEYS, access_key)).record
        identity = None if record is None else self._identities.get(record.system[_USER])
        if record is None or identity is None:
            return None
        return AccessKey(access_key, self._read(access_key, record.system[_SECRET]), identity)

    async def create(self, user: str) -> AccessKey:
        """Create a key for a user and return it.

        On cancel: a key may exist that nobody knows.

        Raises:
            KeyError: there is no such user.
        """
        identity = self._identities[user]
        await self._engine.check_writable(identity.account)
        access_key = new_access_key(self._random.randbytes(ACCESS_KEY_RANDOM_BYTES))
        secret = new_secret_key(self._random.randbytes(SECRET_KEY_RANDOM_BYTES))
        attributes = Attributes("", {}, {_USER: user, _SECRET: self._encrypt(access_key, secret)})
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, ACCESS_KEYS)
        await self._engine.put_object(
            container, access_key, attributes, BytesBody(), size_bytes=0, condition=_is_absent
        )
        return AccessKey(access_key, secret, identity)

    async def keys(self) -> list[KeyInfo]:
        """Return all keys, those of the file first."""
        found = [KeyInfo(key.access_key, key.identity.user, None) for key in self._fixed.values()]
        container = await self._engine.container(SYSTEM_ACCOUNT, ACCESS_KEYS)
        marker = ""
        while container is not None:
            entries = await self._engine.list_objects(container, Query(marker=marker))
            for entry in entries:
                record = await self._engine.object(container, entry.name)
                if record is not None:
                    found.append(KeyInfo(entry.name, record.system[_USER], record.written))
            if len(entries) < LIMIT_MAX:
                break
            marker = entries[-1].name
        return found

    async def delete(self, access_key: str) -> bool:
        """Delete a key from the store; return whether it existed."""
        if key := self._fixed.get(access_key) or await self._look_up(access_key):
            await self._engine.check_writable(key.identity.account)
        container = await self._engine.container(SYSTEM_ACCOUNT, ACCESS_KEYS)
        if container is None:
            return False
        has_existed = True
        try:
            await self._engine.delete_object(container, access_key)
        except ObjectMissingError:
            has_existed = False  # but another request may have deleted it just now
        await self._engine.lease_terms.run_out()
        return has_existed

    def _encrypt(self, access_key: str, secret: str) -> str:
        return b64encode(self._sealer.seal(secret.encode(), access_key.encode())).decode("ascii")

    def _decrypt(self, access_key: str, text: str) -> str:
        return self._sealer.open(b64decode(text), access_key.encode()).decode()


def stored_key_sealer(secret: Secret, random: Random) -> Sealer:
    """Return what encrypts the secrets of the keys in the store."""
    return Sealer(secret, _CONTEXT, random)


def _keys_of(users: Iterable[User], identities: Mapping[str, Identity]) -> Iterable[AccessKey]:
    for user in users:
        if user.access_key:
            yield AccessKey(user.access_key, user.secret_key, identities[user.name])


def _is_absent(current: ObjectRecord | None, /) -> None:
    if current is not None:
        raise PreconditionFailedError("there is such a key already")
