"""A client for a bucket of another store, with requests signed by Signature Version 4."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import parse_qs, unquote, urlsplit

from atoll.aws.s3_client import S3Client, S3Endpoint
from atoll.http.client import Body, HttpAnswer, HttpFailedError, OnPiece
from atoll.world import World
from storage.s3.events.task import (
    TaskDeclinedError,
    TaskFailedError,
    TaskRefusedError,
    without_answer,
)

_ANSWERS = frozenset((404, 412))
_REFUSALS = frozenset((400, 405, 409, 411, 413, 414, 501))
"""Statuses that refuse this particular request."""
_DENIALS = frozenset((401, 403))
"""Statuses for missing permissions.

They last until the operator changes something, and may affect all requests or only some objects.
"""


def parse_target(url: str) -> tuple[S3Endpoint, str]:
    """Return the endpoint and the bucket in the URL of a target."""
    parts = urlsplit(url)
    endpoint = S3Endpoint(
        url=f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}",
        access_key=unquote(parts.username or ""),
        secret=unquote(parts.password or ""),
        region=parse_qs(parts.query).get("region", ["us-east-1"])[0],
    )
    return endpoint, unquote(parts.path.strip("/"))


class RemoteBucket:
    """A bucket of another store.

    Args:
        world: provides clock and network.
        url: `http[s]://ACCESS_KEY:SECRET@host[:port]/bucket[?region=name]`.
        timeout_s: limit for a request, or for each piece of a long body or answer.
    """

    def __init__(self, world: World, url: str, timeout_s: float) -> None:
        endpoint, self._bucket = parse_target(url)
        self._client = S3Client(world, endpoint, timeout_s, connections_max=1)

    async def ask(
        self,
        method: str,
        key: str,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: Body = b"",
        size_bytes: int | None = None,
        on_piece: OnPiece | None = None,
    ) -> HttpAnswer:
        """Send a request for an object. On cancel: it is unknown whether it was carried out.

        Args:
            key: name of the object.
            query: parameters.
            headers: lower-case name → value.
            body: bytes, which are sent with their MD5, or an iterator of pieces.
            size_bytes: total size of a body in pieces.
            on_piece: see `HttpClient.request`.

        Returns:
            The answer, with a status from 200 to 299, 404 or 412.

        Raises:
            TaskRefusedError: the other store refuses this request.
            TaskFailedError: the request may not have been carried out.
        """
        try:
            answer = await self._client.send(
                method, self._bucket, key, query, headers, body, size_bytes, on_piece
            )
        except HttpFailedError as error:
            raise without_answer(error) from error
        if answer.status not in _ANSWERS and not 200 <= answer.status < 300:
            reason = answer.body[:500].decode("utf-8", "replace")
            raise _failure(answer.status)(f"{self._client.host} answered {answer.status}: {reason}")
        return answer

    async def aclose(self) -> None:
        """Close the connection, if there is one."""
        await self._client.aclose()


def _failure(status: int) -> type[TaskFailedError]:
    if status in _REFUSALS:
        return TaskRefusedError
    return TaskDeclinedError if status in _DENIALS else TaskFailedError
