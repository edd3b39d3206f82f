"""Settings of a bucket that consist of one word: versioning, requester pays, acceleration.

Also the answers for features that a bucket does not use.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

from atoll.aws.xml import Element
from storage.model.container import ContainerRecord
from storage.s3.attributes.versions import refuse_versions_with_sync
from storage.s3.bucket_details import history_headers
from storage.s3.documents import allow_only, parse_document, read_body
from storage.s3.errors import S3Error
from storage.s3.marks import OBJECT_LOCK, ON, VERSIONING
from storage.s3.request import Request
from storage.s3.response import Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services

_NO_MFA = "MfaDelete needs a device that only AWS gives out"
_HAS_LOCK = (
    "An Object Lock configuration is present on this bucket, so the versioning state cannot be "
    "changed."
)


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    status = BucketStatus(services)
    return {
        "GetBucketVersioning": status.versioning,
        "PutBucketVersioning": status.set_versioning,
        "GetBucketRequestPayment": status.payer,
        "PutBucketRequestPayment": status.set_payer,
        "GetBucketAccelerateConfiguration": _empty("AccelerateConfiguration"),
        "PutBucketAccelerateConfiguration": status.set_acceleration,
        "GetBucketAnalyticsConfiguration": _missing("NoSuchConfiguration"),
        "GetBucketIntelligentTieringConfiguration": _missing("NoSuchConfiguration"),
        "GetBucketMetricsConfiguration": _missing("NoSuchConfiguration"),
        "ListBucketAnalyticsConfigurations": _no_items("ListBucketAnalyticsConfigurationResult"),
        "ListBucketIntelligentTieringConfigurations": _no_items(
            "ListBucketIntelligentTieringConfigurationsOutput"
        ),
        "ListBucketMetricsConfigurations": _no_items("ListMetricsConfigurationsResult"),
    }


class BucketStatus:
    """Handles requests for these settings.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._day_s = services.settings.lifecycle_day_s
        self._document_bytes_max = services.settings.document_bytes_max

    async def versioning(self, request: Request) -> Response:
        """GetBucketVersioning. The document is empty if versioning was never enabled."""
        status = request.existing.values.get(VERSIONING)
        headers = history_headers(self._engine, request, self._day_s)
        return document("VersioningConfiguration", (("Status", status),), *headers)

    async def set_versioning(self, request: Request) -> Response:
        """PutBucketVersioning.

        Raises:
            S3Error: IllegalVersioningConfigurationException, or InvalidBucketState if object lock
                needs versioning or container sync excludes it.
        """
        record = request.existing
        asked = await self._read(request, "VersioningConfiguration")
        allow_only(asked, "Status", "MfaDelete")
        status = asked.value("Status")
        if (asked.value("MfaDelete") or "Disabled") != "Disabled":
            raise S3Error("NotImplemented", _NO_MFA)
        if status is None:
            raise S3Error("IllegalVersioningConfigurationException")
        if status not in (ON, "Suspended"):
            raise S3Error("MalformedXML")
        values = {VERSIONING: status}

        def allows(current: ContainerRecord) -> bool:
            if status != ON and current.values.get(OBJECT_LOCK) == ON:
                raise S3Error("InvalidBucketState", _HAS_LOCK)
            refuse_versions_with_sync(values, current)
            return record.is_same_generation(current)

        await self._engine.update_container(record.account, record.name, values, allows)
        return Response(200)

    async def payer(self, request: Request) -> Response:
        """GetBucketRequestPayment. It is always the owner who pays."""
        return document("RequestPaymentConfiguration", (("Payer", "BucketOwner"),))

    async def set_payer(self, request: Request) -> Response:
        """PutBucketRequestPayment. Nobody is charged here."""
        asked = await self._read(request, "RequestPaymentConfiguration")
        return _accept(asked.value("Payer"), "BucketOwner", "Requester")

    async def set_acceleration(self, request: Request) -> Response:
        """PutBucketAccelerateConfiguration. There is no acceleration here."""
        asked = await self._read(request, "AccelerateConfiguration")
        return _accept(asked.value("Status"), "Suspended", ON)

    async def _read(self, request: Request, root: str) -> Element:
        return parse_document(await read_body(request, self._document_bytes_max), root)


def _accept(value: str | None, usual: str, other: str) -> Response:
    """Answer a request for a setting that has two values at AWS but only one here.

    Raises:
        S3Error: NotImplemented, or MalformedXML for any other value.
    """
    if value == usual:
        return Response(200)
    raise S3Error("NotImplemented" if value == other else "MalformedXML")


def _empty(root: str) -> Callable[[Request], Awaitable[Response]]:
    async def answer(request: Request) -> Response:
        return document(root, ())

    return answer


def _no_items(root: str) -> Callable[[Request], Awaitable[Response]]:
    async def answer(request: Request) -> Response:
        return document(root, (("IsTruncated", False),))

    return answer


def _missing(code: str) -> Callable[[Request], Awaitable[Response]]:
    async def answer(request: Request) -> Response:
        raise S3Error(code, BucketName=request.bucket)

    return answer
