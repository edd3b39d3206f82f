"""Notification rules of a bucket (PutBucketNotificationConfiguration and related operations)."""

from __future__ import annotations

from collections.abc import Mapping
from uuid import UUID

from atoll.aws.xml import rewrite
from storage.s3.documents import read_body
from storage.s3.events.configuration import (
    NOTIFICATION,
    ROOT,
    check_targets,
    parse_notification,
    with_ids,
)
from storage.s3.events.validation import SKIP_HEADER, try_targets
from storage.s3.request import Request
from storage.s3.response import XML, Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services

ID_BYTES = 16


class Notifications:
    """Handles requests for notification configurations.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._configurations = services.configurations
        self._settings = services.settings
        self._world = services.world

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by operation."""
        return {
            "GetBucketNotificationConfiguration": self.get,
            "PutBucketNotificationConfiguration": self.put,
        }

    async def get(self, request: Request) -> Response:
        """GetBucketNotificationConfiguration. The document is empty if there are no rules."""
        found = await self._configurations.get(request.existing, NOTIFICATION, rewrite)
        return document(ROOT, ()) if found is None else Response(200, [XML], found)

    async def put(self, request: Request) -> Response:
        """PutBucketNotificationConfiguration. An empty document ends all notifications.

        Raises:
            S3Error: InvalidArgument: the document is not valid, or a target refuses the test event,
                unless the request disables test events.
        """
        is_minio = self._settings.is_minio_webhook
        data = with_ids(
            await read_body(request, self._settings.document_bytes_max),
            lambda: str(UUID(bytes=self._world.random.randbytes(ID_BYTES))),
            is_minio,
        )
        rules = parse_notification(data, is_minio)
        # MinIO sends no test event, so a webhook that was written for it may reject one.
        others = [rule for rule in rules if not is_minio(rule.arn)]
        check_targets(others, self._settings.notification_targets)
        if others and request.headers.get(SKIP_HEADER, b"").lower() != b"true":
            arns = (rule.arn for rule in others)
            await try_targets(request, arns, self._world, self._settings)
        if rules:
            await self._configurations.put(request.existing, NOTIFICATION, data)
        else:
            await self._configurations.delete(request.existing, NOTIFICATION)
        return Response(200)
