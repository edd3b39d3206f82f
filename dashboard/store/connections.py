"""A small pool of HTTP connections to the object store."""

from __future__ import annotations

import re
from collections.abc import Mapping
from hashlib import sha256
from html import unescape
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import trio

from atoll.aws.signer import UNSIGNED_PAYLOAD, Credentials, Signer
from atoll.crypto.certificates import trust_in
from atoll.http.client import Body, HttpAnswer, HttpClient, HttpFailedError
from atoll.http.majority import with_majority
from atoll.web import HttpError
from atoll.world import World, wall_s
from dashboard.session import Session
from storage.s3.settings import S3Settings

TIMEOUT_S: Final = 30.0
ANSWER_BYTES_MAX: Final = 8 * 2**20
IDLE_MAX: Final = 32
_SENTENCE: Final = re.compile(r"<(?:p|Message)>(.*?)</", re.DOTALL)


class Store:
    """An HTTP client for the object store that reuses idle connections.

    Args:
        certificate: the certificate to trust if the store uses TLS.
    """

    def __init__(
        self, world: World, url: str, certificate: Path | None, settings: S3Settings | None = None
    ) -> None:
        self._world = world
        self.settings = settings or S3Settings()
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
        return _checked(await self._send(method, target, _encode(headers), body, size_bytes))

    async def request_as(
        self,
        session: Session,
        service: str,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: Body = b"",
        size_bytes: int | None = None,
    ) -> HttpAnswer:
        """Send a request to the service "s3" or "iam" with a user's credentials; see `request`."""
        encoded = _encode(headers)
        return _checked(
            await self.send_as(session, service, method, target, encoded, body, size_bytes)
        )

    async def send_as(
        self,
        session: Session,
        service: str,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: Body = b"",
        size_bytes: int | None = None,
    ) -> HttpAnswer:
        """Like `request_as`, but take header values as Latin-1, and return errors too."""
        if session.credentials is None:
            headers = {**headers, "authorization": f"Keystone {session.token}"}
        else:
            digest = UNSIGNED_PAYLOAD
            if service == "iam" and isinstance(body, bytes):
                digest = sha256(body).hexdigest()
            signer = self._signer(session.credentials.session, self.url, service)
            now_s = wall_s(self._world.clock)
            headers = signer.signed_headers(method, target, headers, digest, now_s)
        return await self._send(method, target, headers, body, size_bytes)

    def presign(self, key: Credentials, url: str, lifetime_s: int) -> str:
        """Return a link with which anybody can download an S3 URL, with the rights of a key."""
        parts = urlsplit(url)
        # Clients omit a default port from the Host header, which the signature covers.
        default_port = ":443" if parts.scheme == "https" else ":80"
        origin = f"{parts.scheme}://{parts.netloc.lower().removesuffix(default_port)}"
        signer, now_s = self._signer(key, origin, "s3"), wall_s(self._world.clock)
        return f"{origin}{parts.path}?{signer.presigned_query(parts.path, lifetime_s, now_s)}"

    def _signer(self, key: Credentials, url: str, service: str) -> Signer:
        return Signer(
            access_key=key.access_key,
            secret=key.secret,
            token=key.token,
            host=urlsplit(url).netloc,
            region=self.settings.aws_region.name,
            service=service,
        )

    async def _send(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: Body,
        size_bytes: int | None,
    ) -> HttpAnswer:
        headers = with_majority(method, headers)
        client = self._idle.pop() if self._idle else self._client()
        try:
            response = await client.request(method, target, headers.items(), body, size_bytes)
        except HttpFailedError as error:
            raise HttpError(503, f"The object store does not respond: {error}.") from error
        finally:
            self._idle.append(client)
        while len(self._idle) > IDLE_MAX:
            await self._idle.pop(0).aclose()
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


def _encode(headers: Mapping[str, str]) -> dict[str, str]:
    """Return headers whose values have one character for each byte of their UTF-8 form."""
    for value in headers.values():
        if not value.isprintable():
            raise HttpError(400, f"{value[:50]!r} has a line break or a control character.")
    return {name: value.encode().decode("latin-1") for name, value in headers.items()}


def _checked(answer: HttpAnswer) -> HttpAnswer:
    if answer.status >= 400:
        raise HttpError(answer.status, reason_of(answer))
    return answer


def reason_of(answer: HttpAnswer) -> str:
    """Return the message of an error response, which is HTML in Swift and XML in S3."""
    text = answer.body.decode("utf-8", "replace")
    sentence = _SENTENCE.search(text)
    message = unescape(sentence[1]) if sentence else text[:500]
    if answer.status == 403 and message in ("", "Access Denied"):
        return "Access denied: your permissions do not allow this."
    return message or f"HTTP status {answer.status}."
