"""PutObject."""

from __future__ import annotations

from collections.abc import Mapping

from atoll.cohort import keep_step
from atoll.world import wall_s
from storage.model.object import ObjectRecord
from storage.proxy.earlier_writes import list_current
from storage.proxy.engine import Attributes
from storage.s3.access.granting import Granting
from storage.s3.attributes.headers import checksum_headers, etag_header
from storage.s3.attributes.new import new_attributes
from storage.s3.attributes.retention import asks_for_lock
from storage.s3.attributes.versions import versioning_of, written_version
from storage.s3.errors import Header, S3Error
from storage.s3.lifecycle.expiration import Expiration
from storage.s3.objects.conditions import write_condition
from storage.s3.objects.encryption import Encryption
from storage.s3.objects.lock_rights import authorize_lock
from storage.s3.objects.reference_conditions import resolve_condition
from storage.s3.objects.uploading import CheckedBody, check_announced, check_size
from storage.s3.replication.pending import pending
from storage.s3.replication.receiving import Receiver, ReplicaRefusedError, newer_only
from storage.s3.request import Request
from storage.s3.response import Response
from storage.s3.routes import Handler
from storage.s3.services import Services


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    return {"PutObject": Writes(services).create}


class Writes:
    """Stores objects.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._engine = services.engine
        self._authorizer = services.authorizer
        self._clock = services.world.clock
        self._size_bytes_max = services.settings.object_size_bytes_max
        self._granting = Granting(services.engine, services.settings, services.authorizer)
        self._encryption = Encryption(services)
        self._configurations = services.configurations
        self._expiration = Expiration(services.configurations, services.settings)
        self._receiver = Receiver(services)

    async def create(self, request: Request) -> Response:
        """PutObject. On cancel: the outcome is unknown, but the object is never incomplete."""
        container, key, headers = request.existing, request.key, request.headers
        if not request.body.is_declared:
            raise S3Error("MissingContentLength")
        body = CheckedBody(request)
        check_size(body.length_bytes, self._size_bytes_max)
        if asks_for_lock(headers):
            check_announced(headers)
            await authorize_lock(self._authorizer, request)
        given = new_attributes(headers, container, wall_s(self._clock))
        acl = await self._granting.for_object(request, container)
        status = await self._receiver.admit(request, "s3:ReplicateObject")
        condition = newer_only(status) or write_condition(headers)
        if condition is not None and not status:
            condition = await resolve_condition(self._services, request, key, condition)
        status = status or await pending(self._configurations, container, key, given)
        sealing = await self._encryption.of_new(request)
        attributes = Attributes(
            given.content_type, given.metadata, {**given.system, **acl, **status}
        )
        upload = sealing.take(attributes, body, body.length_bytes, body.etag)
        await keep_step()
        try:
            record = await self._engine.put_object(
                container,
                key,
                upload.attributes,
                upload.body,
                size_bytes=upload.size_bytes,
                etag=upload.etag,
                condition=condition,
                versioned=versioning_of(container),
            )
        except ReplicaRefusedError:
            await list_current(self._engine, container, key)
            raise
        expiration = await self._expiration.headers(container, record)
        told = written_headers(request, record)
        await keep_step()
        return Response(200, [*told, *sealing.headers, *expiration])


def written_headers(request: Request, record: ObjectRecord) -> list[Header]:
    """Return the response headers for a written object."""
    return [
        etag_header(record),
        *checksum_headers(record.system),
        *written_version(request, record),
    ]
