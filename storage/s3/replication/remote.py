"""A client for a bucket of another store, with requests signed by Signature Version 4."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping
from hashlib import md5
from urllib.parse import parse_qs, quote, unquote, urlsplit

from atoll.aws.signer import Signer, canonical_query
from atoll.http.client import Body, HttpAnswer, HttpClient, HttpFailedError, OnPiece
from atoll.world import World, wall_s
from storage.s3.events.task import (
    ErrandDeclinedError,
    ErrandFailedError,
    ErrandRefusedError,
    without_answer,
)

ANSWER_S_MAX = 3600.0
"""How long a store may keep sending white space before its answer. AWS does so for minutes."""
_UNSIGNED = "UNSIGNED-PAYLOAD"
_ANSWERS = frozenset((404, 412))
_REFUSALS = frozenset((400, 405, 409, 411, 413, 414, 501))
"""Statuses that refuse this particular request."""
_DENIALS = frozenset((401, 403))
"""Statuses for missing permissions.

They last until the operator changes something, and may affect all requests or only some objects.
"""


class RemoteBucket:
    """A bucket of another store.

    Args:
        world: provides clock and network.
        url: `http[s]://ACCESS_KEY:SECRET@host[:port]/bucket[?region=name]`.
        timeout_s: limit for a request, or for each piece of a long body or answer.
    """

    def __init__(self, world: World, url: str, timeout_s: float) -> None:
        parts = urlsplit(url)
        self._clock = world.clock
        self._client = HttpClient(world, url, timeout_s, answer_s_max=ANSWER_S_MAX)
        self._path = "/" + parts.path.strip("/")
        self._signer = Signer(
            access_key=unquote(parts.username or ""),
            secret=unquote(parts.password or ""),
            host=self._client.host,
            region=parse_qs(parts.query).get("region", ["us-east-1"])[0],
            service="s3",
        )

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
            ErrandRefusedError: the other store refuses this request.
            ErrandFailedError: the request may not have been carried out.
        """
        path = f"{self._path}/{quote(key)}"
        target = f"{path}?{canonical_query(query)}" if query else path
        more = dict(headers or {})
        if isinstance(body, bytes) and body:
            more["content-md5"] = b64encode(md5(body, usedforsecurity=False).digest()).decode()
        now_s = wall_s(self._clock)
        signed = self._signer.signed_headers(method, target, more, _UNSIGNED, now_s).items()
        try:
            answer = await self._client.request(method, target, signed, body, size_bytes, on_piece)
        except HttpFailedError as error:
            raise without_answer(error) from error
        if answer.status not in _ANSWERS and not 200 <= answer.status < 300:
            reason = answer.body[:500].decode("utf-8", "replace")
            raise _failure(answer.status)(f"{self._client.host} answered {answer.status}: {reason}")
        return answer

    async def aclose(self) -> None:
        """Close the connection, if there is one."""
        await self._client.aclose()


def _failure(status: int) -> type[ErrandFailedError]:
    if status in _REFUSALS:
        return ErrandRefusedError
    return ErrandDeclinedError if status in _DENIALS else ErrandFailedError
