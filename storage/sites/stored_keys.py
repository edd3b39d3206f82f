"""IAM directories and access keys, in a form that does not depend on a cluster's secret."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from storage.auth.access_keys import stored_key_sealer
from storage.importer.source import SourceError
from storage.model.container import ContainerRecord
from storage.model.errors import PreconditionFailedError
from storage.model.object import NULL_VERSION, ObjectRecord
from storage.model.reserved import ACCESS_KEYS, DIRECTORIES, IAM_KEYS, SYSTEM_ACCOUNT
from storage.model.sites import Subject, is_selected
from storage.model.timestamp import ZERO
from storage.node.decisions import read_payload
from storage.proxy.engine import Attributes, BytesBody, Condition
from storage.proxy.system_containers import ensure_container
from storage.s3.iam.directory_format import decode, encode, features_of
from storage.s3.iam.model import Key
from storage.s3.iam.principals import key_sealer
from storage.sites.credentials import inherited_users, read_credentials
from storage.sites.site import Site


class KeyObject(NamedTuple):
    """An object of `KEY_CONTAINERS`, with its secrets in plain."""

    account: str
    system: dict[str, str]
    data: bytes


class StoredKeys:
    """Reads and writes such objects."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._iam = key_sealer(site.secret, site.store.world.random)
        self._fixed = stored_key_sealer(site.secret, site.store.world.random)

    async def read(self, subject: Subject) -> tuple[bytes, KeyObject | None]:
        """Return the timestamp of an object or its deletion, and the object."""
        store, name = self._site.store, subject.name
        container = await store.container(SYSTEM_ACCOUNT, subject.container)
        record = await store.trace_object(container, name, NULL_VERSION) if container else None
        if container is None or record is None or not record.is_data:
            return record.changed if record else ZERO, None
        if subject.container == DIRECTORIES:
            data = _convert(await read_payload(store, container, record), self._iam.open)
            return record.changed, KeyObject(name, {}, data)
        system = record.given_system
        if subject.container != ACCESS_KEYS:
            return record.changed, KeyObject(system["account"], system, b"")
        users = [*self._site.users().values(), *inherited_users(await read_credentials(self._site))]
        account = next((user.account for user in users if user.name == system["user"]), "")
        secret = self._fixed.open(b64decode(system.pop("secret")), name.encode())
        return record.changed, KeyObject(account, system, secret)

    async def write(
        self,
        subject: Subject,
        new: KeyObject | None,
        accounts: Sequence[str],
        confirm: Callable[[], Awaitable[None]],
        *,
        rewrites: bool,
    ) -> Subject | None:
        """Store or delete an object, unless it belongs to an account that is not followed.

        Args:
            confirm: may raise to prevent it. An object that is written after this call stays.
            rewrites: whether to store it even if it is unchanged.

        Returns:
            A directory that the caller must rewrite, because workers cache a key's limits with it.
        """
        store, (changed, old) = self._site.store, await self.read(subject)
        if old is not None and old.account and not is_selected(accounts, old.account):
            if new is not None:
                raise SourceError(f"account {old.account} of this site has a key with this id")
            return None
        directory = None
        if subject.container == IAM_KEYS and old is not None:
            directory = Subject(SYSTEM_ACCOUNT, DIRECTORIES, old.account)
        if old == new and (new is None or not rewrites):
            # An earlier attempt may have failed between the key and its directory.
            return directory if directory and await self._is_older(directory, changed) else None
        container = await ensure_container(store, SYSTEM_ACCOUNT, subject.container)
        await confirm()

        def is_same(current: ObjectRecord | None) -> None:
            if (current.changed if current else None) != (changed if old else None):
                raise PreconditionFailedError("it has changed here meanwhile")

        if new is None:
            await store.delete_object(container, subject.name, is_same)
        else:
            await self._put(container, subject, new, is_same)
        if old is not None or subject.container == DIRECTORIES:  # an empty one is leased too
            await store.lease_terms.run_out()
        return directory

    async def _is_older(self, subject: Subject, timestamp: bytes) -> bool:
        _, record, _ = await self._site.store.look_up(*subject[:3])
        return record is not None and record.changed < timestamp

    async def _put(
        self, container: ContainerRecord, subject: Subject, new: KeyObject, condition: Condition
    ) -> None:
        store = self._site.store
        system, data = dict(new.system), b""
        if subject.container == DIRECTORIES:
            data = _convert(new.data, self._iam.seal)
            for feature in features_of(decode(data)):
                await store.features.activate(feature)
        elif subject.container == ACCESS_KEYS:
            system["secret"] = b64encode(self._fixed.seal(new.data, subject.name.encode())).decode()
        attributes, body = Attributes("", {}, system), BytesBody(data)
        await store.put_object(
            container, subject.name, attributes, body, size_bytes=len(data), condition=condition
        )


def _convert(data: bytes, change: Callable[[bytes, bytes], bytes]) -> bytes:
    """Seal or open all secrets in a stored directory."""

    def converted(keys: Sequence[Key]) -> tuple[Key, ...]:
        return tuple(key._replace(sealed=change(key.sealed, key.id.encode())) for key in keys)

    directory = decode(data)
    for name, user in directory.users.items():
        directory.users[name] = user._replace(keys=converted(user.keys))
    for name, keys in directory.fixed_keys.items():
        directory.fixed_keys[name] = converted(keys)
    return encode(directory)
