"""DeleteObjects: deletes up to a thousand objects, each with its own result."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import trio

from atoll.aws.xml import Content, Element
from atoll.pacing import Pacer
from storage.model.errors import LockedError, ObjectMissingError, StoreError
from storage.proxy.engine import Condition, Deletion, Versioning
from storage.s3.access.authorization import Resource
from storage.s3.attributes.versions import (
    is_delete_marker,
    parse_version_id,
    version_id,
    versioning_of,
)
from storage.s3.documents import allow_only, only
from storage.s3.errors import S3Error
from storage.s3.objects.conditions import deletion_condition
from storage.s3.objects.delete import LOCKED, Deleted, Deletes, may_bypass
from storage.s3.objects.documents import read_document
from storage.s3.objects.key_limits import check_key
from storage.s3.request import Request
from storage.s3.response import Response, document, of_store_error
from storage.s3.routes import Handler
from storage.s3.services import Services

KEYS_MAX = 1000
HANDS = 256
"""How many deletions run at once if each needs a separate check."""


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    return {"DeleteObjects": MultiDelete(services).delete}


class _Wanted(NamedTuple):
    """An object to delete, as given in the request."""

    key: str
    version: str | None = None
    etag: str | None = None
    modified: str | None = None
    size: str | None = None

    def condition(self) -> Condition | None:
        """Return the condition for deleting it, or None.

        Raises:
            S3Error: InvalidArgument.
        """
        if self.etag is None and self.modified is None and self.size is None:
            return None
        return deletion_condition(self.key, self.etag, self.modified, self.size)


class MultiDelete:
    """Deletes many objects.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._deletes = Deletes(services)
        self._settings = services.settings
        self._pacer = Pacer()
        self._authorizer = services.authorizer
        self._document_bytes_max = services.settings.document_bytes_max

    async def delete(self, request: Request) -> Response:
        """DeleteObjects. On cancel: some are deleted."""
        wanted, quiet = _parse(
            await read_document(request, "Delete", self._document_bytes_max, needs_digest=True)
        )
        if self._settings.minio_compatibility:
            wanted = [one._replace(key=self._settings.stored_key(one.key)) for one in wanted]
        results: dict[int, tuple[str, Content]] = {}
        if versioning_of(request.existing) is Versioning.OFF:
            await self._remove_plain(request, wanted, results)
        left = iter([number for number in range(len(wanted)) if number not in results])
        async with trio.open_nursery() as nursery:
            for _ in range(min(HANDS, len(wanted) - len(results))):
                nursery.start_soon(self._work, request, wanted, left, results)
        all_results = [results[number] for number in range(len(wanted))]
        return document(
            "DeleteResult", [one for one in all_results if one[0] == "Error" or not quiet]
        )

    async def _remove_plain(
        self,
        request: Request,
        wanted: Sequence[_Wanted],
        results: dict[int, tuple[str, Content]],
    ) -> None:
        """Delete all objects that are given only by their key, in one call of the engine."""
        plain: list[int] = []
        for number, one in enumerate(wanted):
            if one == _Wanted(one.key):
                try:
                    await self._permit(request, one, None)
                    plain.append(number)
                except S3Error as error:
                    results[number] = "Error", _failed(one, error)
        keys = [wanted[number].key for number in plain]
        outcomes = await self._engine.delete_objects(request.existing, keys, is_exact=False)
        for number, outcome in zip(plain, outcomes, strict=True):
            results[number] = _told(wanted[number], request.bucket, outcome)

    async def _work(
        self,
        request: Request,
        wanted: Sequence[_Wanted],
        left: Iterator[int],
        results: dict[int, tuple[str, Content]],
    ) -> None:
        for number in left:
            one = wanted[number]
            try:
                results[number] = "Deleted", _deleted(one, await self._remove(request, one))
            except S3Error as error:
                results[number] = "Error", _failed(one, error)
            except StoreError as error:
                results[number] = _told(one, request.bucket, error)

    async def _remove(self, request: Request, one: _Wanted) -> Deleted:
        version = None if one.version is None else parse_version_id(one.version, request.container)
        bypass = await self._permit(request, one, version)
        condition = one.condition()
        async with self._pacer:
            return await self._deletes.remove(request, one.key, version, condition, bypass=bypass)

    async def _permit(self, request: Request, one: _Wanted, version: bytes | None) -> bool:
        """Check permissions; return whether to ignore a retention in mode GOVERNANCE.

        Raises:
            S3Error: the key is invalid, or the caller may not delete the object.
        """
        check_key(one.key)
        action = "s3:DeleteObject" if version is None else "s3:DeleteObjectVersion"
        resource = Resource(request.container, request.bucket, one.key, version)
        await self._authorizer.authorize(request, action, resource)
        return await may_bypass(self._authorizer, request, one.key)


def _parse(root: Element) -> tuple[list[_Wanted], bool]:
    """Return the objects in a document Delete, and whether to report only failures.

    Raises:
        S3Error: MalformedXML.
    """
    allow_only(root, "Object", "Quiet")
    wanted = [_object(element) for element in root.all("Object")]
    if not 1 <= len(wanted) <= KEYS_MAX:
        raise S3Error("MalformedXML")
    return wanted, (root.value("Quiet") or "").strip().lower() == "true"


def _object(element: Element) -> _Wanted:
    names = ("Key", "VersionId", "ETag", "LastModifiedTime", "Size")
    allow_only(element, *names)  # a misspelt version must not delete the whole object
    key, version, etag, modified, size = (only(element, name) for name in names)
    if not key:
        raise S3Error("MalformedXML")
    return _Wanted(key, version or None, etag, modified, size)


def _deleted(one: _Wanted, deleted: Deleted) -> Content:
    content: list[tuple[str, Content]] = [("Key", one.key)]
    if one.version is not None:
        content.append(("VersionId", one.version))
        gone = deleted.version
        if gone is not None and is_delete_marker(gone):
            content += (("DeleteMarker", True), ("DeleteMarkerVersionId", one.version))
    elif deleted.marker is not None:
        marker = version_id(deleted.marker)
        content += (("DeleteMarker", True), ("DeleteMarkerVersionId", marker))
    return content


def _told(one: _Wanted, bucket: str, outcome: Deletion | StoreError) -> tuple[str, Content]:
    """Return the result element for a deletion by the engine. A missing object is no error."""
    if isinstance(outcome, LockedError):
        return "Error", _failed(one, S3Error("AccessDenied", LOCKED))
    if isinstance(outcome, StoreError) and not isinstance(outcome, ObjectMissingError):
        return "Error", _failed(one, of_store_error(outcome, bucket, one.key))
    return "Deleted", _deleted(one, Deleted())


def _failed(one: _Wanted, error: S3Error) -> Content:
    return (
        ("Key", one.key),
        ("VersionId", one.version),
        ("Code", error.code),
        ("Message", error.message),
    )
