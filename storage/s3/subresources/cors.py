"""Cross-origin rules of buckets: their document, and the answers to preflights."""

from __future__ import annotations

from collections.abc import Mapping

from storage.s3.cors import KIND, default_rule, preflight, read_cors
from storage.s3.names import missing_bucket
from storage.s3.request import Request
from storage.s3.response import Response
from storage.s3.routes import Handler
from storage.s3.services import Services
from storage.s3.subresources.documents import DocumentKind

CORS = DocumentKind(KIND, read_cors, "NoSuchCORSConfiguration", "BucketCors")


class Preflights:
    """Answers preflights.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._names = services.names
        self._origins = services.settings.cors_origins
        self._configurations = services.configurations

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by operation."""
        return {"Preflight": self.answer}

    async def answer(self, request: Request) -> Response:
        """Answer a preflight. It needs no authentication."""
        container = await self._names.find(request.bucket, None)
        if container is None and not self._origins:
            raise missing_bucket(request.bucket)
        rules = None
        if container is not None:
            rules = await self._configurations.get(container, CORS.name, read_cors)
        default = (default_rule(request, self._origins),) if self._origins else ()
        return Response(200, preflight(rules or default, request.headers))
