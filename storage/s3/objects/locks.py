"""Object lock: retention and legal hold of versions, and the configuration of buckets.

The engine enforces locks, on every path. This module only handles requests.
"""

from __future__ import annotations

from collections.abc import Mapping

from atoll.world import wall_s
from storage.model.container import ContainerRecord
from storage.model.errors import LockedError, ObjectMissingError
from storage.model.link import STATIC_LARGE
from storage.model.lock import HOLD, MODE, UNTIL
from storage.model.object import ObjectRecord
from storage.proxy.engine import Attributes, Versioning
from storage.s3.access.authorization import Resource
from storage.s3.access.condition_keys import hold_keys, lock_keys
from storage.s3.attributes.retention import (
    BUCKET_DEFAULT,
    UNLOCKABLE,
    configuration_xml,
    default_retention,
    format_date,
    parse_configuration,
    parse_hold,
    parse_retention,
    retention_of,
)
from storage.s3.attributes.versions import asked_version, version_headers, versioning_of
from storage.s3.documents import allow_only
from storage.s3.errors import S3Error
from storage.s3.marks import OBJECT_LOCK, ON
from storage.s3.objects.delete import LOCKED, may_bypass
from storage.s3.objects.documents import read_document
from storage.s3.objects.finding import Finder
from storage.s3.request import Request
from storage.s3.response import Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services

_NEEDS_VERSIONING = (
    "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration"
)


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    locks = Locks(services)
    return {
        "GetObjectRetention": locks.read_retention,
        "PutObjectRetention": locks.change_retention,
        "GetObjectLegalHold": locks.read_hold,
        "PutObjectLegalHold": locks.change_hold,
        "GetObjectLockConfiguration": locks.read_configuration,
        "PutObjectLockConfiguration": locks.change_configuration,
    }


class Locks:
    """Shows and changes locks.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._authorizer = services.authorizer
        self._clock = services.world.clock
        self._finder = Finder(services)
        self._document_bytes_max = services.settings.document_bytes_max

    async def read_retention(self, request: Request) -> Response:
        """GetObjectRetention."""
        _check_bucket(request)
        record = await self._finder.find(request)
        retention = retention_of(record.system)
        if retention is None:
            raise S3Error("NoSuchObjectLockConfiguration")
        return document("Retention", retention.to_xml())

    async def change_retention(self, request: Request) -> Response:
        """PutObjectRetention."""
        now_s = wall_s(self._clock)
        root = await read_document(request, "Retention", self._document_bytes_max)
        retention = parse_retention(root, now_s)
        if retention is not None:
            request.document_keys = lock_keys(retention.mode, format_date(retention.until_s))
        await self._authorize(request, "s3:PutObjectRetention")
        _check_bucket(request)
        bypass = await may_bypass(self._authorizer, request, request.key)
        changes = {} if retention is None else retention.to_system()
        return await self._amend(request, (MODE, UNTIL), changes, bypass=bypass)

    async def read_hold(self, request: Request) -> Response:
        """GetObjectLegalHold."""
        _check_bucket(request)
        record = await self._finder.find(request)
        status = record.system.get(HOLD)
        if status is None:
            raise S3Error("NoSuchObjectLockConfiguration")
        return document("LegalHold", (("Status", status),))

    async def change_hold(self, request: Request) -> Response:
        """PutObjectLegalHold."""
        status = parse_hold(await read_document(request, "LegalHold", self._document_bytes_max))
        request.document_keys = hold_keys(status)
        await self._authorize(request, "s3:PutObjectLegalHold")
        _check_bucket(request)
        return await self._amend(request, (HOLD,), {HOLD: status})

    async def _authorize(self, request: Request, action: str) -> None:
        """Check a permission. A policy may depend on the requested lock.

        Raises:
            S3Error: AccessDenied.
        """
        version = asked_version(request)
        resource = Resource(request.container, request.bucket, request.key, version)
        await self._authorizer.authorize(request, action, resource)

    async def _amend(
        self,
        request: Request,
        removed: tuple[str, ...],
        added: dict[str, str],
        *,
        bypass: bool = False,
    ) -> Response:
        def change(record: ObjectRecord) -> Attributes:
            if STATIC_LARGE in record.system and added and added != {HOLD: "OFF"}:
                raise S3Error("InvalidRequest", UNLOCKABLE)
            kept = {name: value for name, value in record.system.items() if name not in removed}
            return Attributes(record.content_type, record.metadata, kept | added)

        version = asked_version(request)
        try:
            record = await self._engine.amend_object(
                request.existing, request.key, change, version, bypass_governance=bypass
            )
        except ObjectMissingError:
            raise await self._finder.absent_to_change(request) from None
        except LockedError:
            raise S3Error("AccessDenied", LOCKED) from None
        return Response(200, version_headers(request, record))

    async def read_configuration(self, request: Request) -> Response:
        """GetObjectLockConfiguration."""
        values = request.existing.values
        if OBJECT_LOCK not in values:
            raise S3Error("ObjectLockConfigurationNotFoundError", BucketName=request.bucket)
        return document("ObjectLockConfiguration", configuration_xml(default_retention(values)))

    async def change_configuration(self, request: Request) -> Response:
        """PutObjectLockConfiguration: enables object lock for good, and sets the default."""
        container = request.existing
        root = await read_document(request, "ObjectLockConfiguration", self._document_bytes_max)
        allow_only(root, "ObjectLockEnabled", "Rule")
        default = parse_configuration(root)

        def allows(current: ContainerRecord) -> bool:
            if versioning_of(current) is not Versioning.ENABLED:
                raise S3Error("InvalidBucketState", _NEEDS_VERSIONING)
            return container.is_same_generation(current)

        values = {
            OBJECT_LOCK: ON,
            BUCKET_DEFAULT: "" if default is None else str(default),
        }
        await self._engine.update_container(container.account, container.name, values, allows)
        return Response(200)


def _check_bucket(request: Request) -> None:
    """Check that object lock is enabled for the bucket.

    Raises:
        S3Error: InvalidRequest.
    """
    if OBJECT_LOCK not in request.existing.metadata:
        raise S3Error("InvalidRequest", "Bucket is missing Object Lock Configuration")
