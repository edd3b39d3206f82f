"""Symbolic links, which the Swift API creates. Reading a link returns its target.

Swift's own S3 API does the same. The caller needs the right to read the target. S3 clients cannot
see where a link leads. For listing, deleting and versioning, a link is like an empty object.
"""

from __future__ import annotations

from typing import NamedTuple

from storage.model.container import ContainerRecord
from storage.model.link import Chain, LinkError
from storage.model.object import ObjectRecord
from storage.s3.access.authorization import Resource
from storage.s3.errors import S3Error
from storage.s3.request import Request
from storage.s3.services import Services


class Found(NamedTuple):
    """An object and its container."""

    container: ContainerRecord
    record: ObjectRecord


class Links:
    """Follows links.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._authorizer = services.authorizer

    async def follow(
        self, request: Request, container: ContainerRecord, record: ObjectRecord
    ) -> Found:
        """Return the target of a link.

        Args:
            request: the request that reads the link.
            container: the link's container.
            record: the link's record.

        Raises:
            S3Error: AccessDenied if the caller may not read the target, NoSuchKey if it does not
                exist, OperationAborted if it is not the version that the link requires, or if the
                chain of links is too long.
        """
        chain, key = Chain(), record.name
        try:
            while (link := chain.next(record)) is not None:
                found = await self._engine.container(link.account, link.container)
                target = Resource(found, link.container, link.name)
                await self._authorizer.authorize(request, "s3:GetObject", target)
                inside = None if found is None else await self._engine.object(found, link.name)
                if found is None or inside is None:
                    raise S3Error("NoSuchKey", Key=key)
                container, record = found, inside
        except LinkError as error:
            raise S3Error("OperationAborted", str(error)) from error
        return Found(container, record)
