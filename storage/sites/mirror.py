"""Makes subjects here equal to their present state at the primary.

Only one task at a time reads and applies a subject, so an older state never follows a newer one.

A suspended keeper may resume after a promotion, when clients write here. So it reads a record, then
confirms its lease, and then changes only that record. Each read of the primary confirms the lease.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import aclosing, contextmanager, nullcontext, suppress
from typing import Final, NamedTuple

from atoll.concurrency import gather
from atoll.features import FeatureUnavailableError
from storage.duties.failures import ItemAttempt, isolate
from storage.importer.history import local_versions
from storage.importer.source import SourceError
from storage.model.container import READ_ONLY, TIMES, ContainerRecord
from storage.model.errors import ContainerMissingError, LockedError
from storage.model.listing import Query
from storage.model.lock import COMPLIANCE, MODE, protects, retained_until_s
from storage.model.object import ObjectRecord
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.model.sites import Subject, is_followed
from storage.model.timestamp import ZERO, Timestamp
from storage.proxy.agreement.key_locks import KeyLocks
from storage.proxy.hidden_containers import purge_bucket
from storage.s3.configuration import Configurations
from storage.s3.errors import S3Error
from storage.s3.lifecycle.document import activate_features, parse_lifecycle
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.names import OWNER, BucketNames
from storage.sites.exports import BucketState, Exports
from storage.sites.lease import Lease
from storage.sites.marks import MarkedPrimary
from storage.sites.protocol import TIMEOUT_S, State, state_of
from storage.sites.recovery import RECOVERED, Recovery
from storage.sites.site import Site
from storage.sites.stored_keys import KeyObject, StoredKeys
from storage.sites.versions import Versions, has_same_attributes

WRITES_AT_ONCE: Final = 128
CONTAINERS_KNOWN_MAX: Final = 10_000
_LOCK_MARGIN_S: Final = 600
"""A compliance lock that ends this soon is waited for, because the clocks may differ."""


class PostponedError(Exception):
    """A subject takes long, or needs another attempt. This is no failure."""


class Failure(NamedTuple):
    """An error without its traceback, whose frames would keep whole payloads in memory."""

    kind: type[Exception]
    message: str = ""


class _Stored(NamedTuple):
    """What this site has of a version.

    Attributes:
        record: None also for a leftover.
        changed: the timestamp of the record that a write must replace, in whichever bucket.
        is_leftover: whether an interrupted copy left the version in an earlier bucket.
    """

    record: ObjectRecord | None = None
    changed: Timestamp = ZERO
    is_leftover: bool = False


def take_failure(attempt: ItemAttempt) -> Failure | None:
    """Remove the error from an attempt, with which it forms a reference cycle, and describe it."""
    error, attempt.error = attempt.error, None
    return None if error is None else Failure(type(error), str(error))


@contextmanager
def _as_source_error() -> Iterator[None]:
    """Report a setting that needs this site's upgrade as an expected failure, which is retried."""
    try:
        yield
    except FeatureUnavailableError as error:
        raise SourceError(str(error)) from error


class Mirror:
    """Applies the primary's state. The task must have set `is_following`."""

    def __init__(self, site: Site, lease: Lease, primary: MarkedPrimary) -> None:
        self.recovery = Recovery(site, lease)
        self._site = site
        self._lease = lease
        self._store = site.store
        self._accounts = lease.record.accounts
        self._primary = primary
        self._local = Exports(site, self._accounts)
        self._versions = Versions(site)
        self._busy: set[Subject] = set()
        self._locks = KeyLocks(TIMEOUT_S)
        self._applied: dict[Subject, bytes] = {}

    async def update(
        self, subjects: Sequence[Subject], *, is_quick: bool, is_hot: bool = False
    ) -> Mapping[Subject, bytes | Failure]:
        """Return for each subject the primary's timestamp that it now has here, or a failure.

        Args:
            is_quick: postpone whatever would delay the others.
            is_hot: fetch each payload in the same call as its record, to outrun overwrites.

        Raises:
            StoreError: one of the sites is unavailable.
        """
        results: dict[Subject, bytes | Failure] = dict.fromkeys(subjects, Failure(PostponedError))
        free = [subject for subject in results if subject not in self._busy]
        self._busy.update(free)
        try:
            versions = [s for s in free if s.name and s.account != SYSTEM_ACCOUNT]
            with self._site.request():
                stored = dict(zip(versions, await gather(self._stored, versions), strict=True))
            wanted = [
                (s, r.created if r and r.is_visible else b"") for s, (r, _, _) in stored.items()
            ]
            if is_hot:
                fetched = [await self._primary.whole_state(*item) for item in wanted]
            else:
                fetched = await self._primary.states(wanted) if wanted else []
            states = dict(zip(versions, fetched, strict=True))

            async def apply(subject: Subject) -> None:
                with suppress(PostponedError):
                    with isolate(subject.path, PostponedError) as attempt:
                        if subject in states:
                            await self._version(subject, stored[subject], states[subject], is_quick)
                            results[subject] = states[subject].changed
                        else:
                            results[subject] = await self._settings(subject, is_quick)
                    results[subject] = take_failure(attempt) or results[subject]

            await gather(apply, free, WRITES_AT_ONCE)
        finally:
            self._busy.difference_update(free)
        return results

    async def _stored(self, subject: Subject) -> _Stored:
        container = await self._store.recent_container(subject.account, subject.container)
        record = await self._store.trace_object(container, *subject[2:]) if container else None
        if container is None or record is None:
            return _Stored()
        is_leftover = record.is_visible and record.container_id != container.id
        return _Stored(None if is_leftover else record, record.changed, is_leftover)

    async def _version(self, subject: Subject, here: _Stored, state: State, is_quick: bool) -> None:
        if state.error:
            raise SourceError(f"the primary cannot read it: {state.error}")
        stored, replaces, is_leftover = here
        parent = Subject(subject.account, subject.container)
        if not state.container:
            # It may exist again by the time its own change is applied, and then stays here.
            former = await self._store.recent_container(subject.account, subject.container)
            is_copy = former is not None and former.is_read_only and RECOVERED not in former.values
            if former is not None and is_copy and stored is not None and stored.is_visible:
                is_unknown = self.recovery.is_comparing and (
                    (await state_of(self._primary, parent)).changed < stored.created
                )
                await self.recovery.keep(former, stored, is_unknown=is_unknown)
                await self._remove(former, stored)
            elif former is not None and is_copy:
                await self._apply_deletion(former, is_quick)
            return
        if self._applied.get(parent, b"") < state.container:
            await self._settings(parent, is_quick, state.container)
        container = await self._store.recent_container(subject.account, subject.container)
        if container is None or not container.is_read_only:
            raise ContainerMissingError(subject.container)
        remote = None if state.value is None else ObjectRecord(*state.value)
        if stored is not None and _is_applied(remote, stored):
            # A quick attempt can follow one that was cancelled, or whose keeper died.
            repair = self._versions.ensure_listed if is_quick else self._versions.relist
            await repair(container, stored)
        if stored is not None and stored.is_visible:
            if (state.changed if remote is None else remote.created) < stored.created:
                await self.recovery.keep(container, stored, is_unknown=True)
            if not await self._revise(container, stored, remote):
                return
        elif stored is not None and remote is not None:
            await self.recovery.keep(container, stored)
            if not stored.is_null:
                await self._versions.forget(container, stored)
                replaces = ZERO
        if remote is None:
            # An earlier deletion of the null version can have a later time, by this site's clock.
            is_other = stored is None or (stored.is_null and stored.created != state.deleted)
            if state.deleted and (is_other or replaces < state.changed):
                # No client can read a leftover, so a locked one may stay.
                with suppress(LockedError) if is_leftover else nullcontext():
                    await self._versions.add_tombstone(container, subject, state, replaces)
            return
        if is_quick and remote.is_data and (state.data is None or remote.manifest_size_bytes):
            raise PostponedError
        local = remote._replace(container_id=container.id)
        await self._versions.copy(self._primary, state, local, replaces)

    async def _apply_deletion(self, bucket: ContainerRecord, is_quick: bool) -> None:
        """Delete a bucket ahead of its log entry, because a minority may have a copy in it.

        That copy would otherwise spread, if the primary creates the bucket again meanwhile.
        """
        subject = Subject(bucket.account, bucket.name)
        if is_quick or subject in self._busy:
            raise PostponedError  # waiting for the bucket's lock would delay other copies
        self._busy.add(subject)
        try:
            state = await state_of(self._primary, subject)
            if state.value is None and state.changed < bucket.written:
                return  # the primary has lost it, so a comparison must set its versions aside
            if state.value is not None or await self._settings(subject, is_quick) != state.changed:
                raise PostponedError  # it exists again; the next attempt gets the version's state
        finally:
            self._busy.remove(subject)

    async def _revise(
        self, container: ContainerRecord, stored: ObjectRecord, remote: ObjectRecord | None
    ) -> bool:
        """Amend or remove a version; return true instead if a copy should replace it."""
        if remote is not None and remote.created == stored.created:
            if has_same_attributes(stored, remote):
                return False
            if self._store.records.recorder.lives(stored, container):
                await self.recovery.keep(container, stored)
                await self._versions.amend(container, stored, remote)
                return False
        elif remote is not None and _overwrites(remote, stored):
            await self.recovery.keep(container, stored)
            return True
        if await self._remove(container, stored) and remote is not None:
            raise PostponedError  # the next attempt copies it
        return False

    async def _remove(self, container: ContainerRecord, stored: ObjectRecord) -> bool:
        """Remove a version; return false if it stays, because only this site has locked it."""
        await self.recovery.keep(container, stored)
        left_s = retained_until_s(stored.system) - self._site.now_ms() / 1000
        if stored.system.get(MODE) == COMPLIANCE and left_s > _LOCK_MARGIN_S:
            return False
        await self._versions.remove(container, stored)
        return True

    async def _settings(
        self, subject: Subject, is_quick: bool, needed: bytes = b"", *, rewrites: bool = False
    ) -> bytes:
        """Update an account, a key or a container, unless it has the `needed` timestamp by now."""
        async with self._locks.of(subject.path.encode()):
            if needed and self._applied.get(subject, b"") >= needed:
                return needed
            self._applied.pop(subject, None)
            state = await state_of(self._primary, subject)
            if not is_followed(self._accounts, subject):
                return state.changed
            await self.recovery.keep_settings(subject, state)
            if subject.container and not subject.name and state.value is None:
                await self._delete_container(subject, state.changed, is_quick)
                return state.changed
            directory = None
            with self._site.request(), _as_source_error():
                if subject.name:
                    key = None if state.value is None else KeyObject(*state.value)
                    keys = StoredKeys(self._site)
                    directory = await keys.write(
                        subject, key, self._accounts, self._lease.confirm, rewrites=rewrites
                    )
                elif subject.container:
                    await self._container(subject, BucketState(*state.value))
                else:
                    await self._account(subject.account, state.value)
            if directory is not None:
                await self._settings(directory, is_quick, rewrites=True)
            if len(self._applied) >= CONTAINERS_KNOWN_MAX:
                self._applied.clear()
            self._applied[subject] = state.changed
            return state.changed

    async def _account(self, name: str, values: Mapping[str, str] | None) -> None:
        store = self._store
        account = await store.accounts.find(name)
        if values is None:  # while it has containers, the deletion of the last one comes here
            if account and not await store.list_containers(name, Query(1)):
                await store.accounts.delete(name, self._lease.confirm)
        else:
            # Even without changes: this supersedes an interrupted deletion that only a minority
            # has, which would otherwise spread later.
            await store.update_account(name, _changes(account.values if account else {}, values))

    async def _container(self, subject: Subject, remote: BucketState) -> None:
        store, account, name = self._store, subject.account, subject.container
        local: BucketState | None = (await state_of(self._local, subject)).value
        changes = _changes(local.values if local else {}, remote.values)
        owner = changes.pop(OWNER) if changes.get(OWNER) else ""
        if local is None:
            policy = (store.policies.find(remote.policy) or store.policies.default).number
            async with self._locks.of(account.encode()):  # not while it is being deleted
                await store.create_container(account, name, {READ_ONLY: "yes"}, policy)
        if (container := await store.container(account, name)) is None:
            raise ContainerMissingError(name)
        # A policy may deny what an ACL grants, so the documents come first.
        documents, configurations = local.documents if local else {}, Configurations(store)
        for kind, document in remote.documents.items() - documents.items():
            if kind == LIFECYCLE:  # a node that cannot parse the rules fails the bucket's reads
                await activate_features(parse_lifecycle(document), store.features)
            await configurations.put(container, kind, document)
        if container.written != remote.written:
            changes[TIMES] = remote.written.hex() * 2
        if changes or not container.is_read_only:
            await store.update_container(account, name, changes | {READ_ONLY: "yes"})
        for kind in documents.keys() - remote.documents.keys():
            await configurations.delete(container, kind)
        if owner:
            await self._claim_name(subject, owner)

    async def _claim_name(self, subject: Subject, owner: str) -> None:
        names = BucketNames(self._store)
        if await names.is_others(subject.container, subject.account):
            raise SourceError("another account of this site has a bucket with this name")
        try:
            await names.take(subject.container, subject.account, owner)
        except S3Error as error:  # the claim has changed, perhaps through an earlier attempt
            raise PostponedError from error

    async def _delete_container(self, subject: Subject, deleted: bytes, is_quick: bool) -> None:
        store, account, name = self._store, subject.account, subject.container
        container, is_empty = await store.container(account, name), True
        await self._lease.confirm()
        if container is not None and RECOVERED not in container.values:
            async with aclosing(local_versions(store, container)) as entries:
                async for entry in entries:
                    if is_quick:
                        raise PostponedError
                    stored = await store.trace_object(container, entry.name, entry.version)
                    if stored is None or not stored.is_visible:
                        continue
                    if stored.container_id != container.id:  # only its rows are in this bucket
                        await self._versions.relist(container, stored)
                    else:
                        await self._lease.confirm()
                        is_unknown = deleted < stored.created
                        await self.recovery.keep(container, stored, is_unknown=is_unknown)
                        is_empty &= await self._remove(container, stored)
            if not is_empty:
                return
            with self._site.request():
                await store.delete_container(account, name, container.is_same_generation)
                await purge_bucket(store, container)
        elif container is None and deleted != ZERO and await store.accounts.find(account):
            with self._site.request():
                await store.containers.cancel_creation(account, name, store.policies.default.number)
        await self._settings(Subject(account), is_quick)


def _is_applied(remote: ObjectRecord | None, stored: ObjectRecord) -> bool:
    return not stored.is_visible if remote is None else remote.created == stored.created


def _overwrites(remote: ObjectRecord, stored: ObjectRecord) -> bool:
    is_locked = protects(stored.system, remote.changed_s, bypass_governance=False)
    return remote.is_null and remote.created > stored.created and not is_locked


def _changes(stored: Mapping[str, str], desired: Mapping[str, str]) -> dict[str, str]:
    """Return the metadata update that leads from one state to another."""
    removed = {name: "" for name, value in stored.items() if value and name not in desired}
    return removed | dict(desired.items() - stored.items())
