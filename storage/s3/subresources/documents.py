"""Reads, stores, returns and deletes configuration documents of buckets.

Most sub-resources of a bucket are a single XML document. It is parsed to validate it, and stored as
sent. Code that uses it parses it again. It is returned in UTF-8.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from atoll.aws.xml import rewrite
from storage.s3.documents import read_body
from storage.s3.errors import S3Error
from storage.s3.request import Request
from storage.s3.response import XML, Response
from storage.s3.routes import Handler
from storage.s3.services import Services


class DocumentKind(NamedTuple):
    """A kind of document that is stored as sent.

    Attributes:
        name: the kind's name, under which documents are stored.
        parse: parses a document's bytes; raises S3Error if it is invalid.
        missing: code of the error if a bucket has no such document.
        operation: the common part of the operations' names, such as "BucketCors".
        put_status: status of the response after storing a document.
    """

    name: str
    parse: Callable[[bytes], object]
    missing: str
    operation: str
    put_status: int = 200


class Documents:
    """Handlers of one kind of document.

    Args:
        services: the application's services.
        kind: the kind of document.
    """

    def __init__(self, services: Services, kind: DocumentKind) -> None:
        self._configurations = services.configurations
        self._size_bytes_max = services.settings.document_bytes_max
        self._kind = kind

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by operation."""
        operation = self._kind.operation
        return {
            f"Get{operation}": self.get,
            f"Put{operation}": self.put,
            f"Delete{operation}": self.delete,
        }

    async def get(self, request: Request) -> Response:
        """Return the document."""
        found = await self._configurations.get(request.existing, self._kind.name, rewrite)
        if found is None:
            raise S3Error(self._kind.missing, BucketName=request.bucket)
        return Response(200, [XML], found)

    async def put(self, request: Request) -> Response:
        """Store a document if it is valid."""
        data = await read_body(request, self._size_bytes_max)
        self._kind.parse(data)
        await self._configurations.put(request.existing, self._kind.name, data)
        return Response(self._kind.put_status)

    async def delete(self, request: Request) -> Response:
        """Delete the document. It is no error if there is none."""
        await self._configurations.delete(request.existing, self._kind.name)
        return Response(204)
