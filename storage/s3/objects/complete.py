"""CompleteMultipartUpload."""

from __future__ import annotations

from collections.abc import Mapping

from atoll.aws.xml import Content, Element
from storage.proxy.earlier_writes import list_current
from storage.proxy.multipart.checksums import ChecksumPlan
from storage.proxy.multipart.completion import CompletedPart
from storage.proxy.multipart.uploads import Completion, UploadState
from storage.s3.attributes.versions import new_version_headers, versioning_of
from storage.s3.checksums import BY_HEADER, element_of, header_of, parse_checksum
from storage.s3.errors import Header, S3Error
from storage.s3.objects.conditions import write_condition
from storage.s3.objects.documents import parse_document
from storage.s3.objects.encryption import Encryption
from storage.s3.objects.keep_alive import Announce, answer_slowly
from storage.s3.objects.multipart import object_location
from storage.s3.objects.multipart_refusals import multipart_refusals
from storage.s3.objects.ranges import PART_NUMBER_MAX
from storage.s3.objects.reference_conditions import resolve_condition
from storage.s3.replication.receiving import ReplicaRefusedError, newer_only
from storage.s3.request import Request, RequestHeaders
from storage.s3.response import Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services

_TYPE = b"x-amz-checksum-type"
_SIZE = b"x-amz-mp-object-size"
_SIZE_DIGITS_MAX = 18


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    return {"CompleteMultipartUpload": Completions(services).complete}


class Completions:
    """Completes multipart uploads.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._clock = services.engine.clock
        self._multipart = services.multipart
        self._encryption = Encryption(services)
        self._document_bytes_max = services.settings.document_bytes_max

    async def complete(self, request: Request) -> Response | None:
        """CompleteMultipartUpload. On cancel: a started completion is finished first."""
        container, key, headers = request.existing, request.key, request.headers
        upload_id = request.parameters.text("uploadId")
        body = await request.document(self._document_bytes_max)
        root = parse_document(body, "CompleteMultipartUpload")
        upload = await self._multipart.look(container, key, upload_id, request.prefetched)
        plan = None if upload is None else upload.plan
        encryption = (
            self._encryption.of_completion(request, upload.attributes.system) if upload else []
        )
        parts, checksum = _parts(root, plan), _announced_checksum(headers, plan)
        size_bytes, condition = _announced_size(headers), write_condition(headers)
        if condition is not None:
            condition = await resolve_condition(self._services, request, key, condition)
        if upload is not None:
            condition = newer_only(upload.attributes.system) or condition

        async def work(announce: Announce) -> Response:
            write_id = self._clock.now()
            version = new_version_headers(container, write_id)
            # An earlier completion of this upload may have created the version already.
            if not version or (upload is not None and upload.state is UploadState.OPEN):
                announce([*encryption, *version])
            try:
                with multipart_refusals(upload_id):
                    completion = await self._multipart.complete(
                        container,
                        key,
                        upload_id,
                        parts,
                        checksum=checksum,
                        size_bytes=size_bytes,
                        condition=condition,
                        versioned=versioning_of(container),
                        write_id=write_id,
                        known=upload,
                    )
            except ReplicaRefusedError:
                await list_current(self._services.engine, container, key)
                raise
            return _answer(request, completion, plan, encryption)

        return await answer_slowly(request, work)


def _parts(root: Element, plan: ChecksumPlan | None) -> list[CompletedPart]:
    """Return the parts listed in a document.

    Args:
        root: the document's root element.
        plan: the upload's checksum plan; checksums of other algorithms are ignored.

    Raises:
        S3Error: MalformedXML, or InvalidArgument for a part's number.
    """
    if not 1 <= len(root.children) <= PART_NUMBER_MAX:
        raise S3Error("MalformedXML")
    checksum = "" if plan is None else element_of(plan.algorithm)
    return [_part(element, checksum) for element in root]


def _part(element: Element, checksum: str) -> CompletedPart:
    number, etag = element.value("PartNumber"), element.value("ETag")
    if element.name != "Part" or number is None or etag is None:
        raise S3Error("MalformedXML")
    number = number.strip()
    if not (number.isascii() and number.isdigit() and len(number) < 10):
        raise S3Error("MalformedXML")
    if not 1 <= int(number) <= PART_NUMBER_MAX:
        raise S3Error(
            "InvalidArgument",
            f"PartNumber must be between 1 and {PART_NUMBER_MAX}",
            ArgumentName="PartNumber",
            ArgumentValue=number,
        )
    announced = (element.value(checksum) or "").strip()
    return CompletedPart(int(number), etag.strip().strip('"'), announced)


def _announced_checksum(headers: RequestHeaders, plan: ChecksumPlan | None) -> str:
    """Return the announced checksum of the object; empty if there is none.

    Raises:
        S3Error: InvalidRequest, it is invalid, or its algorithm or type differs from the upload's.
    """
    if plan is None:
        return ""
    kind = headers.get(_TYPE)
    if kind is not None and kind.decode("latin-1").upper() != plan.type:
        text = (
            f"The upload was created using the {plan.type} checksum mode. The complete request "
            "must use the same checksum mode."
        )
        raise S3Error("InvalidRequest", text)
    found = {name: value for name in BY_HEADER if (value := headers.get(name.encode("ascii")))}
    wanted = header_of(plan.algorithm)
    if found.keys() - {wanted}:
        text = f"Checksum Type mismatch occurred, expected checksum Type: {plan.algorithm.lower()}"
        raise S3Error("InvalidRequest", text)
    text = found.get(wanted, b"").decode("latin-1")
    if text and parse_checksum(BY_HEADER[wanted], text.partition("-")[0]) is None:
        raise S3Error("InvalidRequest", f"Value for {wanted} header is invalid.")
    return text


def _announced_size(headers: RequestHeaders) -> int | None:
    """Return the announced size of the object, or None.

    Raises:
        S3Error: InvalidArgument.
    """
    value = headers.get(_SIZE)
    if value is None:
        return None
    if not value.isdigit() or len(value) > _SIZE_DIGITS_MAX:
        raise S3Error(
            "InvalidArgument",
            ArgumentName=_SIZE.decode(),
            ArgumentValue=value.decode("latin-1"),
        )
    return int(value)


def _answer(
    request: Request, completion: Completion, plan: ChecksumPlan | None, encryption: list[Header]
) -> Response:
    content: list[tuple[str, Content]] = [
        ("Location", object_location(request)),
        ("Bucket", request.bucket),
        ("Key", request.key),
        ("ETag", f'"{completion.etag}"'),
    ]
    if plan is not None and completion.checksum:
        content += (
            (element_of(plan.algorithm), completion.checksum),
            ("ChecksumType", str(plan.type)),
        )
    headers = list(encryption)
    if not completion.is_null:
        headers.append((b"x-amz-version-id", completion.write_id.hex().encode("ascii")))
    return document("CompleteMultipartUploadResult", content, *headers)
