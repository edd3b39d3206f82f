"""Multipart uploads: CreateMultipartUpload, AbortMultipartUpload, ListMultipartUploads."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import quote

from atoll.aws.xml import Content, url_encode
from atoll.world import wall_s
from storage.model.dates import iso
from storage.model.row import STORAGE_CLASS
from storage.model.timestamp import at_milliseconds
from storage.proxy.multipart.checksums import ChecksumAlgorithm, ChecksumPlan, ChecksumType
from storage.proxy.multipart.uploads import Upload, UploadPage, UploadQuery
from storage.s3.access.acl import ACL, parse_acl
from storage.s3.access.granting import Granting
from storage.s3.access.owner import canonical_id, owner_content
from storage.s3.attributes.new import STANDARD, new_attributes
from storage.s3.errors import S3Error
from storage.s3.integrity import upload_checksum
from storage.s3.objects.conditions import write_condition
from storage.s3.objects.encryption import Encryption
from storage.s3.objects.lock_rights import authorize_lock
from storage.s3.objects.multipart_refusals import multipart_refusals
from storage.s3.objects.reference_conditions import resolve_condition
from storage.s3.replication.pending import pending
from storage.s3.replication.receiving import Receiver
from storage.s3.request import Request, RequestHeaders
from storage.s3.response import Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services

UPLOADS_MAX = 1000
_DEFAULT_PLAN = ChecksumPlan(ChecksumAlgorithm.CRC64NVME, ChecksumType.FULL_OBJECT)


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    uploads = MultipartUploads(services)
    return {
        "CreateMultipartUpload": uploads.create,
        "AbortMultipartUpload": uploads.abort,
        "ListMultipartUploads": uploads.list,
    }


class MultipartUploads:
    """Creates, aborts and lists uploads.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._multipart = services.multipart
        self._configurations = services.configurations
        self._authorizer = services.authorizer
        self._encryption = Encryption(services)
        self._granting = Granting(services.engine, services.settings, services.authorizer)
        self._clock = services.world.clock
        self._receiver = Receiver(services)

    async def create(self, request: Request) -> Response:
        """CreateMultipartUpload."""
        container, headers = request.existing, request.headers
        plan = checksum_plan(headers)
        now_s = wall_s(self._clock)
        attributes = new_attributes(headers, container, now_s)
        await authorize_lock(self._authorizer, request)
        await self._check_condition(request)
        granted = await self._granting.for_object(request, container)
        sealing = await self._encryption.of_new(request)
        status = await self._receiver.admit(request, "s3:ReplicateObject")
        status = status or await pending(self._configurations, container, request.key, attributes)
        system = {**attributes.system, **granted, **status, **sealing.for_parts()}
        attributes = attributes._replace(system=system)
        identity = request.identity
        upload = await self._multipart.create(
            container,
            request.key,
            attributes,
            plan=plan or _DEFAULT_PLAN,
            initiator="" if identity is None else identity.account,
        )
        content = (("Bucket", request.bucket), ("Key", request.key), ("UploadId", upload.id))
        response = document("InitiateMultipartUploadResult", content)
        told = [*response.headers, *sealing.headers]
        if plan is not None:
            told += (
                (b"x-amz-checksum-algorithm", plan.algorithm.encode("ascii")),
                (b"x-amz-checksum-type", plan.type.encode("ascii")),
            )
        return response._replace(headers=told)

    async def _check_condition(self, request: Request) -> None:
        """Check If-Match and If-None-Match. MinIO's SDK does not repeat them on completion."""
        condition = write_condition(request.headers)
        if condition is not None:
            condition = await resolve_condition(self._services, request, request.key, condition)
            condition(await self._services.engine.object(request.existing, request.key))

    async def abort(self, request: Request) -> Response:
        """AbortMultipartUpload."""
        upload_id = request.parameters.text("uploadId")
        with multipart_refusals(upload_id):
            await self._multipart.abort(
                request.existing, request.key, upload_id, request.prefetched
            )
        return Response(204)

    async def list(self, request: Request) -> Response:
        """ListMultipartUploads."""
        parameters = request.parameters
        encoding = parameters.get("encoding-type")
        if encoding not in (None, "url"):
            text = "Invalid Encoding Method specified in Request"
            raise S3Error("InvalidArgument", text, ArgumentName="encoding-type")
        key_marker = parameters.text("key-marker")
        query = UploadQuery(
            parameters.integer("max-uploads", UPLOADS_MAX, 0, UPLOADS_MAX),
            key_marker,
            parameters.text("upload-id-marker") if key_marker else "",
            parameters.text("prefix"),
            parameters.text("delimiter"),
        )
        page = await self._multipart.list_uploads(request.existing, query)
        return document("ListMultipartUploadsResult", _listing(request, query, page, encoding))


def checksum_plan(headers: RequestHeaders) -> ChecksumPlan | None:
    """Return the requested checksum algorithm and type of the object, or None.

    Raises:
        S3Error: InvalidRequest.
    """
    asked = upload_checksum(headers)
    if asked is None:
        return None
    return ChecksumPlan(*asked)


def object_location(request: Request) -> str:
    """Return the URL of the requested object."""
    path = request.key if request.signed.host_bucket else f"{request.bucket}/{request.key}"
    host = quote(request.header(b"host"), safe=":[]")
    return f"{request.scope.get('scheme', 'http')}://{host}/{quote(path)}"


def upload_owner(upload: Upload, bucket_owner: str) -> str:
    """Return the future owner of an upload's object: the account that began it, or the bucket's."""
    stored = upload.attributes.system.get(ACL)
    is_bucket_owners = stored is None or parse_acl(stored).owner == canonical_id(bucket_owner)
    return bucket_owner if is_bucket_owners else upload.initiator or bucket_owner


def _listing(
    request: Request, query: UploadQuery, page: UploadPage, encoding: str | None
) -> Content:
    def show(name: str) -> str:
        return url_encode(name) if encoding else name

    content: list[tuple[str, Content]] = [
        ("Bucket", request.bucket),
        ("KeyMarker", show(query.key_marker)),
        ("UploadIdMarker", query.id_marker),
        ("NextKeyMarker", show(page.next_key_marker) or None),
        ("NextUploadIdMarker", page.next_id_marker or None),
        ("Delimiter", show(query.delimiter) or None),
        ("Prefix", show(query.prefix)),
        ("EncodingType", encoding),
        ("MaxUploads", query.limit),
        ("IsTruncated", bool(page.next_key_marker)),
    ]
    owner = request.existing.account
    content += [("Upload", _upload(one, show(one.key), owner)) for one in page.uploads]
    content += [("CommonPrefixes", (("Prefix", show(one)),)) for one in page.prefixes]
    return content


def _upload(upload: Upload, key: str, owner: str) -> Content:
    plan = upload.plan
    return (
        ("Key", key),
        ("UploadId", upload.id),
        ("Initiator", owner_content(upload.initiator or owner)),
        ("Owner", owner_content(upload_owner(upload, owner))),
        ("StorageClass", upload.attributes.system.get(STORAGE_CLASS, STANDARD)),
        ("Initiated", iso(at_milliseconds(upload.initiated_ms))),
        ("ChecksumAlgorithm", None if plan is None else str(plan.algorithm)),
        ("ChecksumType", None if plan is None else str(plan.type)),
    )
