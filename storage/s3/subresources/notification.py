"""Notification rules of a bucket (PutBucketNotificationConfiguration and related operations)."""

from __future__ import annotations

from collections.abc import Mapping
from uuid import UUID

from atoll.aws.xml import rewrite
from atoll.log import get_logger
from storage.model.features import MINIO_WEBHOOKS
from storage.s3.documents import read_body
from storage.s3.errors import S3Error
from storage.s3.events.configuration import (
    NOTIFICATION,
    ROOT,
    Rule,
    check_targets,
    parse_notification,
    parse_stored,
    with_ids,
)
from storage.s3.events.validation import SKIP_HEADER, try_targets
from storage.s3.request import Request
from storage.s3.response import XML, Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services
from storage.s3.settings import webhook_name

ID_BYTES = 16
log = get_logger(part="events")


class Notifications:
    """Handles requests for notification configurations.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._configurations = services.configurations
        self._engine = services.engine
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
            FeatureUnavailableError: a node could not deliver to MinIO's webhooks.
        """
        body = await read_body(request, self._settings.document_bytes_max)
        orphans = await self._kept_orphans(request, body)
        removed_webhooks = {rule.arn for rule in orphans if webhook_name(rule.arn)}

        def is_minio(arn: str) -> bool:
            return self._settings.is_minio_webhook(arn) or arn in removed_webhooks

        data = with_ids(
            body, lambda: str(UUID(bytes=self._world.random.randbytes(ID_BYTES))), is_minio
        )
        rules = parse_notification(data, is_minio)
        # MinIO sends no test event, so a webhook that was written for it may reject one.
        others = [
            rule
            for rule in rules
            if not (self._settings.is_minio_webhook(rule.arn) or rule in orphans)
        ]
        check_targets(others, self._settings.notification_targets)
        _check_reads(rules, request.bucket)
        if any(is_minio(rule.arn) for rule in rules):
            await self._engine.features.activate(MINIO_WEBHOOKS)
        if others and request.headers.get(SKIP_HEADER, b"").lower() != b"true":
            arns = (rule.arn for rule in others)
            await try_targets(request, arns, self._world, self._settings)
        if rules:
            await self._configurations.put(request.existing, NOTIFICATION, data)
        else:
            await self._configurations.delete(request.existing, NOTIFICATION)
        return Response(200)

    async def _kept_orphans(self, request: Request, body: bytes) -> set[Rule]:
        """Return the stored rules that a document repeats, and whose targets have been removed.

        A client can only replace all rules at once, so refusing these would block every change.
        """
        settings = self._settings
        unknown = {
            rule
            for rule in parse_stored(body)
            if not (
                rule.arn in settings.notification_targets or settings.is_minio_webhook(rule.arn)
            )
        }
        if not unknown:
            return unknown
        stored = await self._configurations.get_sound(request.existing, NOTIFICATION, parse_stored)
        return unknown.intersection(stored or ())


def _check_reads(rules: tuple[Rule, ...], bucket: str) -> None:
    """Refuse a rule that could never fire, and warn of one that names reads among other events.

    `mc event add` names reads by default, so the second kind must be accepted.
    """
    if any(rule.reads == rule.kinds for rule in rules):
        message = "Reads cause no events here, so a rule for s3:ObjectAccessed would never fire."
        raise S3Error("InvalidArgument", message, ArgumentName="Event")
    for arn in sorted({rule.arn for rule in rules if rule.reads}):
        log.warning(
            "a notification rule names reads, which cause no events", bucket=bucket, target=arn
        )
