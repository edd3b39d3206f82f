"""A client for a bucket of another store, with requests signed by Signature Version 4."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable, Mapping
from hashlib import md5, sha256
from urllib.parse import parse_qs, quote, unquote, urlsplit

from atoll.http.client import Body, HttpAnswer, HttpClient, HttpFailedError, OnPiece
from atoll.world import World, wall_ms
from storage.model.dates import iso
from storage.model.timestamp import at_milliseconds
from storage.s3.events.task import (
    ErrandDeclinedError,
    ErrandFailedError,
    ErrandRefusedError,
    without_answer,
)
from storage.s3.signing.credential import Credential, sign

ANSWER_S_MAX = 3600.0
"""How long a store may keep sending white space before its answer. AWS does so for minutes."""
_UNSIGNED = "UNSIGNED-PAYLOAD"
_SAFE = "-._~"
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
        self._access_key, self._secret = (
            unquote(parts.username or ""),
            unquote(parts.password or ""),
        )
        self._path = "/" + parts.path.strip("/")
        self._region = parse_qs(parts.query).get("region", ["us-east-1"])[0]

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
        path = f"{self._path}/{quote(key, safe='/' + _SAFE)}"
        pairs = sorted((query or {}).items())
        asked = "&".join(f"{name}={quote(value, safe=_SAFE)}" for name, value in pairs)
        more = dict(headers or {})
        if isinstance(body, bytes) and body:
            more["content-md5"] = b64encode(md5(body, usedforsecurity=False).digest()).decode()
        signed = self._sign(method, path, asked, more)
        target = f"{path}?{asked}" if asked else path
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

    def _sign(
        self, method: str, path: str, query: str, headers: dict[str, str]
    ) -> Iterable[tuple[str, str]]:
        """Return the headers together with those of the signature."""
        now = at_milliseconds(wall_ms(self._clock))
        timestamp = iso(now)[:19].replace("-", "").replace(":", "") + "Z"
        date = timestamp[:8]
        headers |= {"x-amz-content-sha256": _UNSIGNED, "x-amz-date": timestamp}
        signed = {**headers, "host": self._client.host}
        names = ";".join(sorted(signed))
        lines = [f"{name}:{' '.join(signed[name].split())}\n" for name in sorted(signed)]
        canonical = "\n".join((method, path, query, "".join(lines), names, _UNSIGNED))
        scope = f"{date}/{self._region}/s3/aws4_request"
        digest = sha256(canonical.encode("latin-1")).hexdigest()
        text = f"AWS4-HMAC-SHA256\n{timestamp}\n{scope}\n{digest}"
        credential = Credential(self._access_key, scope.encode(), date.encode(), self._region, "s3")
        signature = sign(self._secret, credential, text.encode()).decode("ascii")
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={self._access_key}/{scope}, "
            f"SignedHeaders={names}, Signature={signature}"
        )
        return headers.items()


def _failure(status: int) -> type[ErrandFailedError]:
    if status in _REFUSALS:
        return ErrandRefusedError
    return ErrandDeclinedError if status in _DENIALS else ErrandFailedError
