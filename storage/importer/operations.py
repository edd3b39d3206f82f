"""What an administrator does with an import: plan, start, verify, cancel and finish it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from atoll.crypto.cluster_secret import Secret
from atoll.errors import OperatorError
from storage.auth.command_audit import CommandAudit, no_audit
from storage.auth.keys import Keys
from storage.importer.buckets import (
    BASELINE,
    find_obstacle,
    mark_withdrawn,
    prepare_account,
    prepare_bucket,
    was_deleted,
)
from storage.importer.catalog import (
    IMPORTS_MAX,
    Catalog,
    Failure,
    Import,
    ImportState,
    RunProgress,
)
from storage.importer.deletions import DeletionLog
from storage.importer.history import SourceBucket
from storage.importer.identities import import_identities, without_conflicts
from storage.importer.links import import_link
from storage.importer.minio_export import IamExport, read_export
from storage.importer.runner import stop_falling_through
from storage.importer.s3_source import TOKEN_SEPARATOR, S3Source
from storage.importer.source import (
    Settings,
    Source,
    SourceAddress,
    SourceChangedError,
    SourceError,
    enumeration,
    retrying,
)
from storage.importer.sources import open_source
from storage.importer.survey import BucketPlan, Verification, Verifier, plan_bucket
from storage.importer.swift_client import sign_in
from storage.importer.unlisted import UnlistedKeys, find_unlisted
from storage.model.container import IMPORT, RECORD_VERSION, ContainerRecord
from storage.model.errors import AccountMissingError, ContainerMissingError
from storage.model.features import IMPORT_TOKENS
from storage.model.imports import IMPORTED
from storage.model.listing import Query
from storage.model.timestamp import ZERO
from storage.proxy.store import Store
from storage.s3.iam.principals import key_sealer
from storage.s3.marks import VERSIONING

DELAYS_S: Final = (0.0, 0.5, 2.0)
"""An administrator is waiting."""

KeysByBucket = Mapping[str, Collection[str]]
"""Keys to include even if the source does not list them."""


@dataclass(frozen=True, slots=True)
class Operations:
    """The imports of one cluster. The methods raise `OperatorError` for what they refuse.

    Attributes:
        keys: the cluster's access keys that are not in IAM.
    """

    store: Store
    cluster_secret: Secret
    keys: Keys
    audit: CommandAudit = no_audit

    @property
    def catalog(self) -> Catalog:
        """The stored imports."""
        return Catalog(self.store)

    async def existing(self, name: str) -> Import:
        """Return a stored import."""
        job = await self.catalog.find(name)
        if job is None:
            raise OperatorError(f"there is no import {name!r}; create it with --from")
        return job

    async def define(self, name: str, address: SourceAddress, secret: str, account: str) -> Import:
        """Return a new import, or a stored one with new credentials. Nothing is stored yet."""
        stored = await self.catalog.find(name)
        if stored is None and len(await self.catalog.imports()) >= IMPORTS_MAX:
            raise OperatorError(f"there are {IMPORTS_MAX} imports already; finish some first")
        if address.kind == "swift":
            try:
                _, url = await retrying(
                    DELAYS_S, partial(sign_in, self.store.world, address, secret)
                )
            except SourceError as error:
                raise OperatorError(f"cannot sign in at the source: {error}") from error
            address = replace(address, storage_url=url)
        sealed = self.catalog.seal(self.cluster_secret, name, secret)
        if stored is None:
            return Import(name=name, source=address, sealed_secret=sealed, account=account)
        old = stored.source
        if (old.url, old.storage_url, stored.account) != (
            address.url,
            address.storage_url,
            account,
        ):
            raise OperatorError(
                f"import {name} is from {old.url} into {stored.account}; choose another name"
            )
        return replace(stored, source=address, sealed_secret=sealed)

    @asynccontextmanager
    async def _source(self, job: Import) -> AsyncIterator[Source]:
        secret = self.catalog.unseal(self.cluster_secret, job)
        source = open_source(self.store.world, job.source, secret)
        try:
            yield source
        except SourceError as error:
            raise OperatorError(f"cannot read the source: {error}") from error
        finally:
            await source.aclose()

    async def iam_export(self, job: Import, archive: bytes | None) -> IamExport:
        """Read MinIO's IAM export: the given archive, or else one from the source."""
        requester = None
        if archive is None:
            async with self._source(job) as source:
                if not isinstance(source, S3Source):
                    raise OperatorError("only MinIO has an IAM export")
                archive = await retrying(DELAYS_S, source.iam_export)
            secret = self.catalog.unseal(self.cluster_secret, job)
            if TOKEN_SEPARATOR not in secret:  # a temporary key would be mistaken for root's
                requester = job.source.user, secret
        export = read_export(archive, requester)
        return await without_conflicts(self.store, self.keys, job, export)

    async def _settings(
        self, job: Import, source: Source, imported: Sequence[str] = ()
    ) -> dict[str, Settings]:
        """Read the configuration of the selected buckets; skip those deleted here.

        Args:
            imported: buckets to read even if they are not listed, and to skip if they are missing.
        """
        settings: dict[str, Settings] = {}
        names = list(job.selection) or await retrying(DELAYS_S, source.buckets)
        for name in sorted({*names, *imported}):
            if not await was_deleted(self.store, job, name):
                try:
                    read = partial(source.settings, name, self.store.policies)
                    settings[name] = await retrying(DELAYS_S, read)
                    if (container := await self.store.container(job.account, name)) is not None:
                        mark_withdrawn(settings[name], container)
                except SourceError as error:
                    if not (isinstance(error, SourceChangedError) and name in imported):
                        raise OperatorError(f"cannot read bucket {name!r}: {error}") from error
        return settings

    async def _bucket(
        self, job: Import, source: Source, name: str, settings: Settings
    ) -> SourceBucket:
        """Return a bucket as the import would see it, even if it does not exist here."""
        container = await self.store.container(job.account, name) or ContainerRecord(
            RECORD_VERSION, job.account, name, ZERO, 0, ZERO, ZERO, ZERO, 0, {}
        )
        container = container._replace(metadata={**container.metadata, IMPORTED: ("yes", ZERO)})
        unlisted = await UnlistedKeys(self.store).of(container)
        return SourceBucket(source, container, VERSIONING in settings.values, DELAYS_S, unlisted)

    async def plan(self, job: Import, keys: KeysByBucket | None = None) -> list[BucketPlan]:
        """Return what a run would copy, and what it could not. Nothing is changed."""
        plans: list[BucketPlan] = []
        async with self._source(job) as source:
            buckets = await self._settings(job, source)
            keys = _checked(keys, job, buckets)
            for name, settings in buckets.items():
                bucket = await self._bucket(job, source, name, settings)
                bucket, missing = await _with_keys(bucket, keys)
                settings.omissions.extend(_missing_keys(missing))
                plans.append(await plan_bucket(self.store, bucket, settings))
                if obstacle := await find_obstacle(self.store, job, name):
                    plans[-1].omissions.insert(0, f"the whole bucket: {obstacle}")
        return plans

    async def start(
        self,
        job: Import,
        export: IamExport | None,
        *,
        owner: str,
        deletes: bool = False,
        keys: KeysByBucket | None = None,
        report: Callable[[str], None] = lambda _: None,
    ) -> list[str]:
        """Prepare buckets and identities, and order a run. Clients can switch once this returns.

        If the same run is under way, it continues. On cancel: repeat it.

        Args:
            owner: the user who owns new S3 buckets.
            report: gets a sentence for each change to an identity that was imported before.

        Returns:
            A sentence for each thing that is not carried over.
        """
        async with self._source(job) as source:
            account = await retrying(DELAYS_S, source.account)
            settings = await self._settings(job, source)
            unlisted: dict[str, list[str]] = {}
            for name, named in _checked(keys, job, settings).items():
                bucket = await self._bucket(job, source, name, settings[name])
                unlisted[name], missing = await find_unlisted(bucket, named)
                settings[name].omissions.extend(_missing_keys(missing))
        for name in settings:
            if obstacle := await find_obstacle(self.store, job, name):
                raise OperatorError(
                    f"bucket {name!r} cannot be imported: {obstacle}; select others with --bucket"
                )
        if TOKEN_SEPARATOR in self.catalog.unseal(self.cluster_secret, job):
            await self.store.features.activate(IMPORT_TOKENS)
        deleted = [name for name in job.containers if await was_deleted(self.store, job, name)]
        run = tuple(settings), deletes
        is_running = job.state is ImportState.RUNNING and (job.buckets, job.deletes) == run
        await self.catalog.change(
            job.name,
            lambda stored: replace(
                stored or job,
                source=job.source,
                sealed_secret=job.sealed_secret,
                selection=_widened((stored or job).selection, job.selection),
            ),
        )
        if export is not None:
            sealer = key_sealer(self.cluster_secret, self.store.world.random)
            known = await import_identities(self.store, sealer, job, export, report, self.audit)
            await self._update(job, lambda stored: replace(stored, identities=tuple(sorted(known))))
        if not is_running or any(unlisted.values()):
            await prepare_account(self.store, job.account, account, self.audit)
            await self._start_run(job, settings, unlisted, owner, deletes=deletes)
        return [
            *account.omissions,
            *(f"bucket {name}: it was deleted here" for name in deleted),
            *(f"bucket {name}: {text}" for name in settings for text in settings[name].omissions),
            *(() if export is None else export.omissions),
        ]

    async def _start_run(
        self,
        job: Import,
        settings: dict[str, Settings],
        unlisted: KeysByBucket,
        owner: str,
        *,
        deletes: bool,
    ) -> None:
        # An earlier run must stop first, or it could end the fall-through of a prepared bucket.
        await self._update(job, lambda stored: replace(stored, state=ImportState.PREPARING))
        ids: dict[str, str] = {}
        for name in settings:
            container = await prepare_bucket(
                self.store, job, name, settings[name], owner, self.audit
            )
            ids[name] = container.id.hex()
            for key in unlisted.get(name, ()):
                await UnlistedKeys(self.store).add(container, key)
        await self._update(
            job,
            lambda stored: replace(
                stored,
                buckets=tuple(settings),
                deletes=deletes,
                containers=stored.containers | ids,
                run=stored.run + 1,
                state=ImportState.RUNNING,
                progress=RunProgress(),
            ),
        )

    async def _update(self, job: Import, change: Callable[[Import], Import]) -> Import:
        def of_existing(stored: Import | None) -> Import:
            if stored is None:
                raise OperatorError(f"import {job.name} was finished meanwhile")
            return change(stored)

        return await self.catalog.change(job.name, of_existing)

    async def verify(
        self, job: Import, report: Callable[[Failure], None], keys: KeysByBucket | None = None
    ) -> Verification:
        """Compare both sides by content, and report each difference."""
        verifier = Verifier(self.store, report)
        names = [container.name for container in await self._containers(job)]
        imported = [name for name in names if name in (job.selection or names)]
        async with self._source(job) as source:
            if job.source.kind == "swift":
                await verifier.verify_account(job.account, await retrying(DELAYS_S, source.account))
            buckets = await self._settings(job, source, imported)
            keys = _checked(keys, job, buckets)
            for name in imported:
                if name not in buckets and not await was_deleted(self.store, job, name):
                    verifier.differs(Failure(name, "", "", "the bucket was deleted at the source"))
            for name, settings in buckets.items():
                if await self.store.container(job.account, name) is None:
                    verifier.differs(Failure(name, "", "", "the bucket is missing here"))
                    continue
                bucket = await self._bucket(job, source, name, settings)
                bucket, missing = await _with_keys(bucket, keys)
                for key in missing:
                    if await self.store.current_version(bucket.container.local, key) is None:
                        verifier.differs(Failure(name, key, "", "neither side has this key"))
                try:
                    await verifier.verify(bucket, settings)
                except ContainerMissingError:
                    verifier.differs(Failure(name, "", "", "the bucket is missing here"))
        return verifier.result

    async def cancel(self, job: Import) -> None:
        """Stop copying, and stop reading from the source. What was copied stays."""

        def cancelled(stored: Import) -> Import:
            is_active = stored.state in (ImportState.PREPARING, ImportState.RUNNING)
            return replace(stored, state=ImportState.CANCELLED) if is_active else stored

        await self._update(job, cancelled)
        for container in await self._containers(job):
            await stop_falling_through(self.store, container)

    async def finish(self, job: Import, *, force: bool) -> None:
        """Forget an import, with its secret and the record of deletions. On cancel: repeat it."""
        containers = await self._containers(job)
        is_partial = any(container.name not in job.buckets for container in containers)
        if not force and (job.state is not ImportState.COMPLETE or is_partial):
            raise OperatorError(
                f"the latest run of import {job.name} has not copied everything, and a finished "
                "import cannot be repeated; run it again without --bucket, or use --force"
            )
        for container in () if force else containers:
            if key := await UnlistedKeys(self.store).first_uncopied(container):
                raise OperatorError(
                    f"{key!r} in bucket {container.name} is still served from the source; "
                    f"run import {job.name} again to copy it, or use --force"
                )
        await self.cancel(job)
        for container in containers:
            with suppress(ContainerMissingError):
                values = {IMPORT: "", BASELINE: ""}
                await self.store.update_container(
                    container.account, container.name, values, container.is_same_generation
                )
        for container_id in {*job.containers.values(), *(one.id.hex() for one in containers)}:
            await DeletionLog(self.store).clear(container_id)
            await UnlistedKeys(self.store).clear(container_id)
        await self.catalog.delete(job.name)

    async def other_buckets(self, job: Import) -> list[str]:
        """Return the names of the account's buckets that do not belong to an import."""
        return [one.name for one in await self._of_account(job) if not _belongs(one, job)]

    async def _containers(self, job: Import) -> list[ContainerRecord]:
        """Return the buckets of an import, including those of an interrupted preparation."""
        return [one for one in await self._of_account(job) if _belongs(one, job)]

    async def _of_account(self, job: Import) -> list[ContainerRecord]:
        containers: list[ContainerRecord] = []
        query = Query()
        with suppress(AccountMissingError):
            while page := await self.store.list_containers(job.account, query):
                records = [await self.store.container(job.account, one.name) for one in page]
                containers += [record for record in records if record is not None]
                query = Query(marker=page[-1].name)
        return containers


def _checked(keys: KeysByBucket | None, job: Import, buckets: Collection[str]) -> KeysByBucket:
    if keys and job.source.kind != "s3":
        raise OperatorError("--keys needs an S3 source")
    for name in keys or ():
        if name not in buckets:
            raise OperatorError(
                f"--keys names bucket {name[:100]!r}, which this run does not include"
            )
    return keys or {}


async def _with_keys(bucket: SourceBucket, keys: KeysByBucket) -> tuple[SourceBucket, list[str]]:
    """Return a bucket that includes the named keys, and those that the source does not have."""
    served, missing = await find_unlisted(bucket, keys.get(bucket.container.name, ()))
    return replace(bucket, unlisted=sorted({*bucket.unlisted, *served})), missing


def _missing_keys(keys: Sequence[str]) -> list[str]:
    names = enumeration(list(map(repr, keys)), len(keys))
    return [f"keys that the source does not have: {names}"] if keys else []


def _belongs(container: ContainerRecord, job: Import) -> bool:
    link = import_link(container)
    return link is not None and link.name == job.name


def _widened(stored: tuple[str, ...], selected: tuple[str, ...]) -> tuple[str, ...]:
    """Return the selection to store: a run of some buckets must not drop the others."""
    return tuple(sorted({*stored, *selected})) if stored and selected else ()
