"""Lifecycle rules of buckets (GetBucketLifecycleConfiguration and related operations)."""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Mapping
from typing import Final

from storage.s3.documents import read_body
from storage.s3.errors import S3Error
from storage.s3.lifecycle.document import activate_features, parse_lifecycle, with_ids
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.lifecycle.rules import MINIMUM, MINIMUMS
from storage.s3.lifecycle.transition_checks import check_mapped
from storage.s3.request import Request
from storage.s3.response import Response
from storage.s3.routes import Handler
from storage.s3.services import Services
from storage.s3.subresources.documents import DocumentKind, Documents

KIND = DocumentKind(
    LIFECYCLE,
    parse_lifecycle,
    "NoSuchLifecycleConfiguration",
    "BucketLifecycleConfiguration",
)
ID_BYTES = 36
_HEADER: Final = b"x-amz-transition-default-minimum-object-size"


class Lifecycles:
    """Handles requests for lifecycle rules.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._documents = Documents(services, KIND)
        self._configurations = services.configurations
        self._engine = services.engine
        self._size_bytes_max = services.settings.document_bytes_max
        self._accepts_any_class = services.accepts_any_class
        self._is_like_minio = services.settings.minio_compatibility
        self._random = services.world.random

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by operation."""
        return {
            "GetBucketLifecycleConfiguration": self.get,
            "PutBucketLifecycleConfiguration": self.put,
            "DeleteBucketLifecycle": self._documents.delete,
        }

    async def get(self, request: Request) -> Response:
        """GetBucketLifecycleConfiguration."""
        found = await self._documents.get(request)
        minimum = request.existing.values.get(MINIMUM) or MINIMUMS[0]
        return found._replace(headers=[*found.headers, (_HEADER, minimum.encode("ascii"))])

    async def put(self, request: Request) -> Response:
        """PutBucketLifecycleConfiguration. Rules without an id get one."""
        body = await read_body(request, self._size_bytes_max)
        data = with_ids(body, self._draw_id, is_like_minio=self._is_like_minio)
        rules = parse_lifecycle(data)
        if not self._accepts_any_class:
            check_mapped(rules, self._engine.policies)
        minimum = request.header(_HEADER) or MINIMUMS[0]
        if minimum not in MINIMUMS:
            name = _HEADER.decode()
            raise S3Error("InvalidArgument", ArgumentName=name, ArgumentValue=minimum)
        bucket = request.existing
        await activate_features(rules, self._engine.features)
        await self._configurations.put(bucket, LIFECYCLE, data)
        if minimum != (bucket.values.get(MINIMUM) or MINIMUMS[0]):
            await self._engine.update_container(
                bucket.account, bucket.name, {MINIMUM: minimum}, bucket.is_same_generation
            )
        return Response(200, [(_HEADER, minimum.encode("ascii"))])

    def _draw_id(self) -> str:
        return urlsafe_b64encode(self._random.randbytes(ID_BYTES)).decode("ascii")
