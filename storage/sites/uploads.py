"""Moves unfinished multipart uploads to the standby in a planned switch."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from atoll.concurrency import gather
from storage.importer.source import SourceError
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError
from storage.model.object import NULL_VERSION, ObjectRecord
from storage.model.reserved import parts_of, uploads_of
from storage.model.sites import Subject, is_following
from storage.model.timestamp import ZERO
from storage.proxy.engine import Attributes, Engine
from storage.proxy.multipart.errors import NoSuchUploadError
from storage.proxy.multipart.multipart import Multipart
from storage.proxy.multipart.part_reclaim import PartReclaimer
from storage.proxy.multipart.parts import (
    ATTEMPT_SIZE_BYTES,
    Parts,
    newest,
    original_name,
)
from storage.proxy.multipart.uploads import Upload, UploadQuery, Uploads
from storage.proxy.system_containers import ensure_container
from storage.sites.exports import Exports, exported_name
from storage.sites.protocol import PrimaryClient, state_of
from storage.sites.site import Site
from storage.sites.versions import PARTS_AT_ONCE, Versions
from storage.sites.walk import collections

PAGE = 16
"""An upload may have 10,000 parts with long names."""
COPY_CLAIM = "copy"


async def list_uploads(engine: Engine, bucket: ContainerRecord, marker: Sequence[str]) -> list[Any]:
    """Return the uploads after a key and id, each with the names of its parts."""
    page, listed = await Uploads(engine).list(bucket, UploadQuery(PAGE, *marker)), []
    for upload in page.uploads:
        attempts = await Parts(engine).of_upload(bucket, upload.key, upload.id)
        names = [part.name for part in attempts]
        if len({part.number for part in attempts}) < len(attempts):
            records = await Parts(engine).records(bucket, attempts)
            names = [record.name for record in newest(records).values()]
        fields = upload.key, upload.id, upload.initiator, upload.attributes, upload.plan
        listed.append((*fields, names))
    return listed


class UploadCopy:
    """Makes the standby's uploads equal to the primary's. A second run copies only new parts."""

    def __init__(self, site: Site, primary: PrimaryClient) -> None:
        self._site = site
        self._store = site.store
        self._primary = primary

    async def run(self, accounts: Sequence[str]) -> None:
        """Copy the uploads of all buckets in some accounts."""

        async def copy(subject: Subject) -> None:
            try:
                await self._bucket(subject)
            except ContainerMissingError:  # harmless only if the bucket itself was deleted
                if await self._store.container(*subject[:2]) is not None:
                    raise

        token = is_following.set(True)
        try:
            listed = await collections(Exports(self._site, accounts))
            await gather(copy, [subject for subject, _ in listed if subject.container], 8)
        finally:
            is_following.reset(token)

    async def _bucket(self, subject: Subject) -> None:
        store, ended, marker = self._store, set[tuple[str, str]](), ("", "")
        if (bucket := await store.container(*subject[:2])) is None:
            return
        while page := await list_uploads(store, bucket, marker):
            ended.update(entry[:2] for entry in page)
            marker = page[-1][:2]
        if (bucket := await store.container(*subject[:2])) is None or not bucket.is_read_only:
            return  # another command has promoted this site, so those may be new uploads
        marker = "", ""
        while page := await self._primary.call("uploads", subject, marker):
            for key, upload_id, initiator, attributes, plan, parts in page:
                ended.discard(marker := (key, upload_id))
                upload = Upload(key, upload_id, bucket.id, initiator, Attributes(*attributes), plan)
                await self._upload(bucket, upload, parts)
        for key, upload_id in ended:
            with self._site.request(), suppress(NoSuchUploadError):
                if await self._is_standby(bucket):
                    await Multipart(store.world, store.clock, store).abort(bucket, key, upload_id)

    async def _upload(self, bucket: ContainerRecord, upload: Upload, names: Sequence[str]) -> None:
        store, account = self._store, bucket.account
        with self._site.request():
            if not await self._is_standby(bucket):
                return
            if await PartReclaimer(store).composites_of(bucket, upload.key, upload.id):
                return  # it was completed here earlier, and an object needs its parts
            policy = (await store.moves.current(bucket)).policy
            await ensure_container(store, account, uploads_of(bucket), policy)
            parts = await ensure_container(store, account, parts_of(bucket), policy)
            copied = await self._prune(bucket, upload, names)
            # If this write stalls past a promotion, it reopens what a client has completed since.
            await Uploads(store).create(bucket, upload._replace(claim=COPY_CLAIM))
        missing = [name for name in names if original_name(name) not in copied]
        await gather(partial(self._part, parts), missing, PARTS_AT_ONCE)

    async def _is_standby(self, bucket: ContainerRecord) -> bool:
        """Return false once another command has promoted this site, and clients write here."""
        current = await self._store.container(bucket.account, bucket.name)
        return current is not None and current.is_read_only

    async def _prune(
        self, bucket: ContainerRecord, upload: Upload, names: Sequence[str]
    ) -> set[str]:
        """Delete the parts that the copy cannot use; return the original names of the others.

        They bypass the trash, which would restore them to the open upload after the promotion.
        """
        parts = Parts(self._store)
        stored = await parts.records(bucket, await parts.of_upload(bucket, upload.key, upload.id))
        copied = {original_name(part.name) for part in stored}
        local = await Uploads(self._store).find(bucket, upload.key, upload.id)
        if local is None or local.completion is not None:
            names = ()  # it has ended here, so a stalled clean-up may still delete any of its parts
        elif copied.difference(map(original_name, names)):
            names = await self._list_again(bucket, upload)  # another run may have copied new parts
        usable = copied.intersection(map(original_name, names))
        unusable = [part for part in stored if original_name(part.name) not in usable]
        if unusable and await self._is_standby(bucket):
            await parts.drop(bucket, unusable)
        return usable

    async def _list_again(self, bucket: ContainerRecord, upload: Upload) -> Sequence[str]:
        """Return the names of the parts that an upload has at the primary now."""
        subject, just_before = Subject(bucket.account, bucket.name), (upload.key, upload.id[:-1])
        page = await self._primary.call("uploads", subject, just_before)
        return next((names for _, upload_id, *_, names in page if upload_id == upload.id), ())

    async def _part(self, parts: ContainerRecord, name: str) -> None:
        """Copy a part under a new name, which no clean-up can have chosen."""
        subject = Subject(parts.account, exported_name(parts.name), name, NULL_VERSION)
        if (state := await state_of(self._primary, subject)).value is None:
            return
        suffix = self._store.world.random.randbytes(ATTEMPT_SIZE_BYTES).hex()
        local = ObjectRecord(*state.value)._replace(
            container=parts.name, container_id=parts.id, name=original_name(name) + suffix
        )
        try:
            await Versions(self._site).copy(self._primary, state, local, ZERO)
        except SourceError:
            if (await state_of(self._primary, subject)).value is not None:
                raise
