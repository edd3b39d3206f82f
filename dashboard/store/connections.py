"""A small pool of HTTP connections to the object store."""

from __future__ import annotations

import re
from collections.abc import Mapping
from html import unescape
from pathlib import Path
from typing import Final

import trio

from atoll.certificates import trust_in
from atoll.http.client import Body, HttpAnswer, HttpClient, HttpFailedError
from atoll.web import HttpError
from atoll.world import World

TIMEOUT_S: Final = 30.0
ANSWER_BYTES_MAX: Final = 8 * 2**20
IDLE_MAX: Final = 32
_SENTENCE: Final = re.compile(r"<(?:p|Message)>(.*?)</", re.DOTALL)


class Store:
    """An HTTP client for the object store that reuses idle connections.

    Args:
        certificate: the certificate to trust if the store uses TLS.
    """

    def __init__(self, world: World, url: str, certificate: Path | None) -> None:
        self._world = world
        self.url = url
        self._trust = trust_in(certificate)
        self._idle: list[HttpClient] = []

    async def request(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: Body = b"",
        size_bytes: int | None = None,
    ) -> HttpAnswer:
        """Send a request. On cancel: the store may or may not have carried it out.

        Raises:
            HttpError: the store returns an error or is unreachable, or a header value is invalid.
        """
        for value in headers.values():
            if not value.isprintable():
                raise HttpError(400, f"{value[:50]!r} has a line break or a control character.")
        encoded = [(name, value.encode().decode("latin-1")) for name, value in headers.items()]
        client = self._idle.pop() if self._idle else self._client()
        try:
            response = await client.request(method, target, encoded, body, size_bytes)
        except HttpFailedError as error:
            raise HttpError(503, f"The object store does not respond: {error}.") from error
        finally:
            self._idle.append(client)
        while len(self._idle) > IDLE_MAX:
            await self._idle.pop(0).aclose()
        if response.status >= 400:
            raise HttpError(response.status, reason_of(response))
        return response

    ask = request  # the released name

    def _client(self) -> HttpClient:
        return HttpClient(
            self._world,
            self.url,
            TIMEOUT_S,
            self._trust,
            answer_size_bytes_max=ANSWER_BYTES_MAX,
            answer_s_max=10 * TIMEOUT_S,
        )

    async def aclose(self) -> None:
        """Close the connections."""
        with trio.CancelScope(shield=True, deadline=trio.current_time() + 1):
            while self._idle:
                await self._idle.pop().aclose()


def reason_of(answer: HttpAnswer) -> str:
    """Return the message of an error response, which is HTML in Swift and XML in S3."""
    text = answer.body.decode("utf-8", "replace")
    sentence = _SENTENCE.search(text)
    return unescape(sentence[1]) if sentence else text[:500] or f"HTTP status {answer.status}."
