"""The target of a bucket's access log (PutBucketLogging, GetBucketLogging)."""

from __future__ import annotations

from collections.abc import Mapping

from atoll.aws.xml import rewrite
from storage.s3.access.gate import POLICY, read_policy
from storage.s3.access_logs.configuration import LOGGING, ROOT, parse_logging, takes_logs
from storage.s3.documents import read_body
from storage.s3.errors import S3Error
from storage.s3.request import Request
from storage.s3.response import XML, Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services


class Logging:
    """Handles requests for the logging of a bucket.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._configurations = services.configurations
        self._engine = services.engine
        self._size_bytes_max = services.settings.document_bytes_max

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by operation."""
        return {"GetBucketLogging": self.get, "PutBucketLogging": self.put}

    async def get(self, request: Request) -> Response:
        """GetBucketLogging. The document is empty if logging is off."""
        found = await self._configurations.get(request.existing, LOGGING, rewrite)
        return document(ROOT, ()) if found is None else Response(200, [XML], found)

    async def put(self, request: Request) -> Response:
        """PutBucketLogging. An empty document turns logging off.

        Raises:
            S3Error: InvalidTargetBucketForLogging: the target does not exist, belongs to another
                owner, or does not accept logs.
        """
        data = await read_body(request, self._size_bytes_max)
        wanted, source = parse_logging(data), request.existing
        if wanted is None:
            await self._configurations.delete(source, LOGGING)
            return Response(200)
        target = await self._engine.container(source.account, wanted.bucket)
        if target is None:
            raise S3Error("InvalidTargetBucketForLogging", TargetBucket=wanted.bucket)
        policy = await self._configurations.get(target, POLICY, read_policy)
        if not takes_logs(source, target, wanted.prefix, policy):
            message = (
                "You must give the log-delivery group WRITE and READ_ACP permissions to the "
                "target bucket, or let the logging service put objects by its policy."
            )
            raise S3Error("InvalidTargetBucketForLogging", message, TargetBucket=wanted.bucket)
        await self._configurations.put(source, LOGGING, data)
        return Response(200)
