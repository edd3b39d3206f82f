"""Stores directories, and the account of each access key.

A directory is one object, named after its storage account, in a container of the cluster's own. A
change replaces it on the condition that it is still the one that was read; otherwise the change
starts over. To check that a directory has not changed, only its record is read.
Authentication leases directories, so a change waits until those leases have expired, unless it only
adds credentials.

For each access key there is another object, which names its account. It is created after the key
was added to the directory, and before anybody learns the secret. It is deleted after the key was
removed from the directory. A key that is missing in its directory is invalid, so whatever a crash
leaves behind does no harm. For an id that the client chooses, the object comes first.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeVar

from atoll.features import ReleaseFeature
from atoll.world import wall_s
from storage.auth.account_ids import account_id
from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.auth.keys import AccessKey
from storage.model.errors import ObjectMissingError, PreconditionFailedError
from storage.model.listing import Query
from storage.model.reserved import DIRECTORIES, IAM_KEYS, SYSTEM_ACCOUNT
from storage.model.timestamp import milliseconds
from storage.proxy.agreement.leases import Leases
from storage.proxy.agreement.request_scope import note_key_read, request_time
from storage.proxy.engine import Attributes, BytesBody, Engine, if_unchanged
from storage.proxy.system_containers import ensure_container
from storage.s3.iam.directory_format import decode, encode, features_of
from storage.s3.iam.errors import IamError, exceeded, exists, no_such
from storage.s3.iam.limits import DIRECTORY_BYTES_MAX
from storage.s3.iam.model import Directory

DIRECTORIES_KNOWN_MAX: Final = 64
HOLDERS_KNOWN_MAX: Final = 4096
ATTEMPTS_MAX: Final = 8
"""How often a change is tried if others keep changing the directory."""
RESERVATION_S: Final = 300
"""How long the request that has reserved a key's id is assumed to be running."""

_ACCOUNT: Final = "account"
_POLICY: Final = "policy"
_EXPIRES: Final = "expires"
_NAME: Final = "name"
_DESCRIPTION: Final = "description"
_PAGE_SIZE: Final = 1000

T = TypeVar("T")


class KeyLimits(NamedTuple):
    """Restricts and labels an access key. It is stored with the record of the key's account.

    Attributes:
        policy: works like the policy of a session; empty for no restriction.
        expires_s: in seconds since 1970; 0 for never. It needs a policy.
    """

    policy: str = ""
    expires_s: int = 0
    name: str = ""
    description: str = ""


@dataclass(slots=True, eq=False)
class Snapshot:
    """A directory as it was read.

    Attributes:
        directory: must not be changed.
        write_id: the id of its object; empty if there is none yet.
        bearers: cache of looked-up keys with their rights: id → key, or token → key for sessions.
    """

    directory: Directory
    write_id: bytes
    bearers: dict[str, AccessKey] = field(default_factory=dict)


class DirectoryStore:
    """The directories of a cluster.

    Args:
        engine: the store's engine.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._known: OrderedDict[str, Snapshot] = OrderedDict()
        self._holders: OrderedDict[str, str] = OrderedDict()
        self._accounts: dict[str, str] = {}
        self._leases = Leases(self.get, engine.lease_terms.begin, DIRECTORIES_KNOWN_MAX)

    async def leased(self, account: str) -> Snapshot:
        """Return a directory that may lack the newest users, roles and keys, but nothing else."""
        return await self._leases.record(account, request_time()) or await self.get(account)

    async def get(self, account: str) -> Snapshot:
        """Return an account's current directory. It may be empty."""
        note_key_read()
        container, record, _ = await self._engine.look_up(SYSTEM_ACCOUNT, DIRECTORIES, account)
        write_id = b"" if record is None else record.write_id
        known = self._known.get(account)
        if known is not None and known.write_id == write_id:
            self._known.move_to_end(account)
            return known
        if container is None or record is None:
            return self._remember(account, Snapshot(Directory(), b""))
        found = await self._engine.get_object(container, account)
        if found is None:
            return Snapshot(Directory(), b"")
        record, opening = found
        async with opening as payload:
            data = payload.whole
            if data is None:
                pieces = [bytes(piece) async for piece in payload.read(0, record.size_bytes)]
                data = b"".join(pieces)
        return self._remember(account, Snapshot(decode(data), record.write_id))

    async def find(self, account: str) -> str:
        """Return the storage account that an ARN contains by id or name.

        By id, only accounts with a directory are found. Others have no entities anyway.
        """
        if account_id(account) == account and account not in self._accounts:
            self._accounts |= {account_id(name): name async for name in self._names()}
        return ACCOUNT_PREFIX + self._accounts.get(account, account)

    async def features(self) -> set[ReleaseFeature]:
        """Return the features that any directory uses. This reads all of them."""
        features: set[ReleaseFeature] = set()
        for name in [name async for name in self._names()]:
            features |= features_of((await self.get(ACCOUNT_PREFIX + name)).directory)
        return features

    @property
    def engine(self) -> Engine:
        """The store that has the directories."""
        return self._engine

    async def accounts(self) -> list[str]:
        """Return the storage accounts that have a directory."""
        return [ACCOUNT_PREFIX + name async for name in self._names()]

    async def _names(self) -> AsyncIterator[str]:
        """Yield the names of accounts with a directory."""
        container = await self._engine.container(SYSTEM_ACCOUNT, DIRECTORIES)
        query = Query(limit=_PAGE_SIZE)
        while container is not None:
            page = await self._engine.list_objects(container, query)
            for entry in page:
                yield entry.name.removeprefix(ACCOUNT_PREFIX)
            if len(page) < _PAGE_SIZE:
                return
            query = query._replace(marker=page[-1].name)

    async def change(self, account: str, work: Callable[[Directory], T]) -> T:
        """Change an account's directory with a function, and return its result.

        Args:
            account: storage account.
            work: changes the given directory. It may be called several times.

        On cancel: the change may have happened, but it is never half done.

        Raises:
            IamError: any error of the function; ConcurrentModification, others kept changing the
                directory; LimitExceeded, the directory would be too large.
            FeatureUnavailableError: a node could not read the changed directory.
        """
        await self._engine.check_writable(account)
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, DIRECTORIES)
        for _ in range(ATTEMPTS_MAX):
            snapshot = await self.get(account)
            directory = snapshot.directory.copy()
            done = work(directory)
            data = encode(directory)
            if len(data) > DIRECTORY_BYTES_MAX:
                raise exceeded("DirectorySize", DIRECTORY_BYTES_MAX)
            for feature in features_of(directory) - features_of(snapshot.directory):
                await self._engine.features.activate(feature)
            try:
                record = await self._engine.put_object(
                    container,
                    account,
                    Attributes("application/octet-stream", {}, {}),
                    BytesBody(data),
                    size_bytes=len(data),
                    condition=if_unchanged(snapshot.write_id),
                )
            except PreconditionFailedError:
                continue
            self._remember(account, Snapshot(directory, record.write_id))
            if not directory.only_adds_credentials_to(snapshot.directory):
                await self._engine.lease_terms.run_out()
            return done
        raise IamError("ConcurrentModification", "Others are changing this account; try again.")

    def known_holder(self, key: str) -> str | None:
        """Return the cached result of `holder` for an access key, or None."""
        return self._holders.get(key)

    async def holder(self, key: str) -> str | None:
        """Return the storage account that an access key belongs to, or None."""
        container = await self._engine.container(SYSTEM_ACCOUNT, IAM_KEYS)
        record = None if container is None else await self._engine.object(container, key)
        if record is None:
            return None
        account = record.system[_ACCOUNT]
        self._holders[key] = account
        if len(self._holders) > HOLDERS_KNOWN_MAX:
            self._holders.popitem(last=False)
        return account

    async def limits(self, key: str) -> KeyLimits | None:
        """Return the restrictions of an access key; None if it has been removed."""
        container = await self._engine.container(SYSTEM_ACCOUNT, IAM_KEYS)
        record = None if container is None else await self._engine.object(container, key)
        return None if record is None else _key_limits(record.system)

    async def change_limits(
        self, key: str, account: str, edit: Callable[[KeyLimits], Awaitable[KeyLimits]]
    ) -> None:
        """Replace a key's limits, unless its record changes while `edit` runs.

        New limits apply once the directory has been written again, and its leases have run out.

        Raises:
            IamError: NoSuchEntity, ConcurrentModification.
        """
        await self._engine.check_writable(account)
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, IAM_KEYS)
        record = await self._engine.object(container, key)
        if record is None or record.system[_ACCOUNT] != account:
            raise no_such("access key", key)
        attributes = _key_attributes(account, await edit(_key_limits(record.system)))
        condition = if_unchanged(record.write_id)
        try:
            await self._engine.put_object(
                container, key, attributes, BytesBody(b""), size_bytes=0, condition=condition
            )
        except PreconditionFailedError:
            message = f"Somebody else has changed the access key {key}; try again."
            raise IamError("ConcurrentModification", message) from None

    async def add_key(
        self, key: str, account: str, limits: KeyLimits | None = None, *, overwrite: bool = False
    ) -> None:
        """Record the account of a new access key or, with `overwrite`, replace a key's limits.

        The account's directory must already contain the key. New limits apply once the directory
        has been written again, and its leases have run out.
        """
        if overwrite:
            await self._engine.check_writable(account)
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, IAM_KEYS)
        attributes = _key_attributes(account, limits)
        condition = None if overwrite else if_unchanged(b"")
        await self._engine.put_object(
            container, key, attributes, BytesBody(b""), size_bytes=0, condition=condition
        )

    async def reserve_key(self, key: str, account: str, limits: KeyLimits) -> None:
        """Record the account and limits of a key with a chosen id, before its directory has it.

        Raises:
            IamError: EntityAlreadyExists, another account or a concurrent request has the id.
        """
        await self._engine.check_writable(account)
        container = await ensure_container(self._engine, SYSTEM_ACCOUNT, IAM_KEYS)
        attributes = _key_attributes(account, limits)
        former = await self._engine.object(container, key)
        if former is not None and former.given_system != attributes.system:
            age_s = wall_s(self._engine.world.clock) - milliseconds(former.written) / 1000
            if former.system[_ACCOUNT] != account or age_s < RESERVATION_S:
                raise exists("access key", key)
        condition = if_unchanged(b"" if former is None else former.write_id)
        try:
            await self._engine.put_object(
                container, key, attributes, BytesBody(b""), size_bytes=0, condition=condition
            )
        except PreconditionFailedError:
            raise exists("access key", key) from None

    async def remove_key(self, key: str) -> None:
        """Delete the record of an access key that its directory does not contain any more."""
        self._holders.pop(key, None)
        container = await self._engine.container(SYSTEM_ACCOUNT, IAM_KEYS)
        if container is None:
            return
        try:
            await self._engine.delete_object(container, key)
        except ObjectMissingError:
            return

    async def clear(self, account: str) -> None:
        """Delete all entities and keys of an account. On cancel: it can be repeated."""
        snapshot = await self.get(account)
        container = await self._engine.container(SYSTEM_ACCOUNT, DIRECTORIES)
        if container is None:
            return
        if snapshot.write_id:
            for _, key in snapshot.directory.held_keys():
                await self.remove_key(key.id)
            with suppress(ObjectMissingError):
                await self._engine.delete_object(container, account)
        await self._engine.lease_terms.run_out()  # also for an attempt that was interrupted

    def _remember(self, account: str, snapshot: Snapshot) -> Snapshot:
        self._known[account] = snapshot
        self._known.move_to_end(account)
        if len(self._known) > DIRECTORIES_KNOWN_MAX:
            self._known.popitem(last=False)
        return snapshot


def _key_attributes(account: str, limits: KeyLimits | None) -> Attributes:
    system = {_ACCOUNT: account}
    if limits is not None and limits.policy:
        system |= {_POLICY: limits.policy, _EXPIRES: str(limits.expires_s)}
    if limits is not None and (limits.name or limits.description):
        system |= {_NAME: limits.name, _DESCRIPTION: limits.description}
    return Attributes("", {}, system)


def _key_limits(system: Mapping[str, str]) -> KeyLimits:
    policy, expires_s = system.get(_POLICY, ""), int(system.get(_EXPIRES, 0))
    return KeyLimits(policy, expires_s, system.get(_NAME, ""), system.get(_DESCRIPTION, ""))
