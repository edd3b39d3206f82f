"""Accepts replicas from other stores, and never lets them replace something newer.

A header of a replica identifies the original write in the other store. The header is accepted only
from callers who may replicate into the bucket. It is stored as system metadata, which clients can
neither see nor set. The last write wins: a replica is refused if the object there is newer, or is a
replica of the same write. So a sender may safely send a replica again if it does not know whether
it has arrived.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from storage.model.object import ObjectRecord
from storage.proxy.earlier_writes import list_current
from storage.proxy.engine import Condition, SeeingMarkers
from storage.s3.access.authorization import Resource
from storage.s3.attributes.versions import show_version, version_header
from storage.s3.errors import S3Error
from storage.s3.marks import REPLICA
from storage.s3.request import Request
from storage.s3.services import Services

HEADER = "x-atoll-replica"
_HEADER = HEADER.encode("ascii")
_TEXT = re.compile(r"([0-9a-f]{24})/([0-9a-f]{24}|null)")


class ReplicaRefusedError(S3Error):
    """The object here is at least as new as a replica.

    Its sender will not try again. So unless the replica is only a delete marker, that object must
    be listed before the error is reported; see `storage.proxy.earlier_writes`.
    """


class Origin(NamedTuple):
    """The original write of a record, in this store or another. Later writes compare as greater.

    Attributes:
        created: the write's timestamp.
        version: the version that it created, in hexadecimal, or "null".
    """

    created: bytes
    version: str

    def __str__(self) -> str:
        return f"{self.created.hex()}/{self.version}"

    @classmethod
    def parse(cls, text: str) -> Origin | None:
        """Parse the text that `str` returns for an origin; return None if it is invalid."""
        found = _TEXT.fullmatch(text)
        return None if found is None else cls(bytes.fromhex(found[1]), found[2])


def origin_of(record: ObjectRecord) -> Origin:
    """Return the original write of a record."""
    held = record.system.get(REPLICA)
    known = None if held is None else Origin.parse(held)
    return Origin(record.created, show_version(record.version_id)) if known is None else known


class Receiver:
    """Accepts replicas from other stores.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._authorizer = services.authorizer

    async def admit(self, request: Request, action: str) -> Mapping[str, str]:
        """Return the system metadata that marks a replica; none for an ordinary write.

        Args:
            request: the writing request.
            action: the permission for sending a replica, such as "s3:ReplicateObject".

        Raises:
            S3Error: InvalidArgument; AccessDenied; PreconditionFailed if the existing object is at
                least as new. If it is the same, the response contains its version id.
        """
        value = request.headers.get(_HEADER)
        if value is None:
            return {}
        text = value.decode("latin-1")
        origin = Origin.parse(text)
        if origin is None:
            raise S3Error("InvalidArgument", ArgumentName=HEADER, ArgumentValue=text)
        resource = Resource(request.container, request.bucket, request.key)
        await self._authorizer.authorize(request, action, resource)
        current = await self._engine.current_version(request.existing, request.key)
        if current is not None:
            try:
                _require_older(current, origin)
            except ReplicaRefusedError:
                while await request.body.receive():
                    pass  # read the rest, so that the sender gets the response
                await list_current(self._engine, request.existing, request.key)
                raise
        return {REPLICA: str(origin)}


def newer_only(system: Mapping[str, str]) -> Condition | None:
    """Return the condition for writing a replica: it must be newer. None for other writes.

    Args:
        system: system metadata of the new object.
    """
    origin = Origin.parse(system.get(REPLICA, ""))
    if origin is None:
        return None

    def judge(current: ObjectRecord | None, /) -> None:
        if current is not None:
            _require_older(current, origin)

    return SeeingMarkers(judge)  # a deletion may arrive while an older replica is uploaded


def _require_older(current: ObjectRecord, origin: Origin) -> None:
    held = origin_of(current)
    if held >= origin:
        headers = (version_header(current),) if held == origin else ()
        raise ReplicaRefusedError("PreconditionFailed", Condition=HEADER, headers=headers)
