"""Finds the requested object, or the right error if there is none."""

from __future__ import annotations

from storage.model.dates import http_date
from storage.model.errors import ObjectMissingError
from storage.model.object import ObjectRecord
from storage.proxy.engine import Engine
from storage.s3.access.authorization import Resource
from storage.s3.attributes.versions import (
    DELETE_MARKER,
    asked_version,
    is_delete_marker,
    is_versioned,
    version_header,
)
from storage.s3.errors import S3Error
from storage.s3.request import Request
from storage.s3.services import Services


class Finder:
    """Finds objects.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine: Engine = services.engine
        self._authorizer = services.authorizer
        self._is_like_minio = services.settings.minio_compatibility

    async def find(self, request: Request) -> ObjectRecord:
        """Return the record of the requested object or version.

        Raises:
            S3Error: the errors of `absent` and `check_data`.
        """
        version = asked_version(request)
        record = await self._engine.object(request.existing, request.key, version)
        if record is None:
            raise await self.absent(request, version)
        check_data(request, record)
        return record

    async def absent(self, request: Request, version: bytes | None) -> S3Error:
        """Return the error for a missing object.

        At AWS, callers who may not list the bucket do not learn whether the object exists. At
        MinIO, the permission for the request itself is enough.

        Returns:
            NoSuchVersion, NoSuchKey, or AccessDenied.
        """
        key = request.key
        if version is not None:
            shown = request.parameters.text("versionId")
            return S3Error("NoSuchVersion", Key=key, VersionId=shown)
        if not self._is_like_minio:
            bucket = Resource(request.container, request.bucket, prefix=key)
            try:
                await self._authorizer.authorize(request, "s3:ListBucket", bucket)
            except S3Error as error:
                return error
        if is_versioned(request.existing):
            marker = await self._engine.current_version(request.existing, key)
            if marker is not None and is_delete_marker(marker):
                return S3Error(
                    "NoSuchKey", headers=(DELETE_MARKER, version_header(marker)), Key=key
                )
        return S3Error("NoSuchKey", Key=key)

    async def absent_to_change(self, request: Request) -> S3Error:
        """Return the error if the engine found no object to change."""
        try:
            await self.find(request)
        except S3Error as error:
            return error
        return S3Error("NoSuchKey", Key=request.key)  # created again meanwhile


def check_data(request: Request, record: ObjectRecord) -> None:
    """Refuse a request for the data of a delete marker.

    Raises:
        S3Error: MethodNotAllowed.
    """
    if is_delete_marker(record):
        headers = (
            DELETE_MARKER,
            version_header(record),
            (b"Last-Modified", http_date(record.written)),
            (b"Allow", b"DELETE"),
        )
        raise S3Error(
            "MethodNotAllowed",
            headers=headers,
            Method=request.method,
            ResourceType="DeleteMarker",
        )
    if not record.is_data:
        raise ObjectMissingError(record.name)
