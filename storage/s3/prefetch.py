"""Reads what an object request will need, while the request is being authenticated.

Its access key, bucket, quotas and object would otherwise take one round trip each. The caller's
last authorized request for the bucket predicts them. A prefetched object is used only if the key's
rights and the bucket are unchanged, so it is never authorized by rules that are newer than it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

import trio

from atoll.concurrency import call_all
from storage.auth.keys import AccessKey
from storage.model.container import VERSIONING, ContainerRecord
from storage.model.errors import StoreError
from storage.model.reserved import parts_of, uploads_of
from storage.proxy.agreement.request_scope import request_scope
from storage.proxy.engine import Engine
from storage.proxy.multipart.uploads import upload_name
from storage.s3.errors import S3Error
from storage.s3.request import Request

HINTS_MAX: Final = 4096
DEADLINE_S: Final = 1.0
_READS: Final = frozenset(("GetObject", "HeadObject"))
_WRITES: Final = frozenset(("PUT", "POST"))
_NEW_VERSION: Final = frozenset(("PutObject", "DeleteObject", "CompleteMultipartUpload"))
_ON_UPLOAD: Final = frozenset(("UploadPart", "CompleteMultipartUpload", "AbortMultipartUpload"))
_MULTIPART: Final = _ON_UPLOAD | {"CreateMultipartUpload", "ListParts"}
Call = Callable[[], Awaitable[object]]


class Hint(NamedTuple):
    """What an earlier request found.

    Attributes:
        has_read_key: describes only the last request: a busy client's key is nearly always leased.
    """

    key_id: str
    access_key: AccessKey | None
    bucket: ContainerRecord
    has_read_records: bool
    has_read_key: bool

    def holds_for(self, request: Request) -> bool:
        """Tell whether a request has found the same rights and the same bucket."""
        return request.access_key == self.access_key and request.container == self.bucket


class Prefetcher:
    """The prefetching of one process."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._hints: dict[tuple[str, str], Hint] = {}

    def remember(self, request: Request) -> None:
        """Note what an authorized request has found."""
        if not self._hints and not self._engine.has_peers():
            return  # prefetching would only cost CPU time
        bucket, scope = request.container, request_scope.get()
        if bucket is None or scope is None:
            return
        key_id = "" if request.claim is None else request.claim.access_key
        known = self._hints.get((key_id, bucket.name))
        has_read = scope.has_read_records
        if known is not None and known.holds_for(request):
            has_read = has_read or known.has_read_records
            if known.has_read_records == has_read and known.has_read_key == scope.has_read_key:
                return
        elif len(self._hints) >= HINTS_MAX:
            self._hints.clear()
        self._hints[key_id, bucket.name] = Hint(
            key_id, request.access_key, bucket, has_read, scope.has_read_key
        )

    def hint_for(self, request: Request, key_id: str) -> Hint | None:
        """Return a hint if prefetching would save a request a round trip."""
        hint = self._hints.get((key_id, request.bucket))
        if hint is None or not request.key or hint.bucket.is_importing:
            return None
        name = request.operation.name
        has_read = hint.has_read_records or hint.has_read_key
        if name in _MULTIPART or (
            has_read and (name in _READS or _adds_version(request, hint.bucket))
        ):
            return hint if self._engine.has_replicas(hint.bucket) else None
        is_due = self._engine.needs_lookup(hint.bucket, with_account=request.method in _WRITES)
        return hint if is_due else None

    async def run_with(self, authenticate: Call, request: Request, hint: Hint) -> None:
        """Prefetch while a function authenticates a request."""
        calls: list[Call] = [partial(_try, read) for read in self._reads(request, hint.bucket)]
        try:
            await call_all([authenticate, *calls])
        except S3Error:
            self._hints.pop((hint.key_id, request.bucket), None)  # so that it causes no more reads
            raise

    def _reads(self, request: Request, bucket: ContainerRecord) -> list[Call]:
        operation, account = request.operation.name, bucket.account
        if operation in _READS and "versionId" not in request.parameters:
            return [partial(self._read, request, account, bucket.name, request.key)]
        names = [bucket.name]
        if operation in _MULTIPART:
            names += [uploads_of(bucket), parts_of(bucket)]
        reads: list[Call] = [partial(self._engine.request_container, account, one) for one in names]
        if request.method in _WRITES:
            reads.append(partial(self._engine.request_account, account))
        if _adds_version(request, bucket):
            reads.append(partial(self._engine.prefetch_versions, bucket, request.key))
        if operation in _ON_UPLOAD:
            name = upload_name(request.key, request.parameters.text("uploadId"))
            reads.append(partial(self._read, request, account, uploads_of(bucket), name))
        return reads

    async def _read(self, request: Request, account: str, container: str, name: str) -> None:
        request.prefetched = await self._engine.look_up(
            account, container, name, with_payload=request.method == "GET"
        )


def _adds_version(request: Request, bucket: ContainerRecord) -> bool:
    return (
        request.operation.name in _NEW_VERSION
        and VERSIONING in bucket.metadata
        and "versionId" not in request.parameters
    )


async def _try(read: Call) -> None:
    """Ignore a read that fails: the request repeats it once it is authorized."""
    with trio.move_on_after(DEADLINE_S), suppress(StoreError):
        await read()
