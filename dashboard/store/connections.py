"""Connections to the store, of which a few are kept for the next requests."""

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
    """The store.

    Args:
        world: provides the network.
        url: of the store's APIs.
        certificate: with which the store proves itself, if it speaks TLS.
    """

    def __init__(self, world: World, url: str, certificate: Path | None) -> None:
        self._world = world
        self.url = url
        self._trust = trust_in(certificate)
        self._idle: list[HttpClient] = []

    async def ask(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: Body = b"",
        size_bytes: int | None = None,
    ) -> HttpAnswer:
        """Send a request. On cancel: the store may have done it or not.

        Raises:
            HttpError: the store refuses or does not answer, or a header is no line of text.
        """
        for value in headers.values():
            if not value.isprintable():
                raise HttpError(400, f"{value[:50]!r} has a line break or a control character.")
        told = [(name, value.encode().decode("latin-1")) for name, value in headers.items()]
        client = self._idle.pop() if self._idle else self._client()
        try:
            answer = await client.request(method, target, told, body, size_bytes)
        except HttpFailedError as error:
            raise HttpError(503, f"The object store doesn't answer: {error}.") from error
        finally:
            self._idle.append(client)
        while len(self._idle) > IDLE_MAX:
            await self._idle.pop(0).aclose()
        if answer.status >= 400:
            raise HttpError(answer.status, reason_of(answer))
        return answer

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
    """Return the sentence of a refusal, which Swift writes as HTML and S3 as XML."""
    text = answer.body.decode("utf-8", "replace")
    sentence = _SENTENCE.search(text)
    return unescape(sentence[1]) if sentence else text[:500] or f"The store said {answer.status}."
