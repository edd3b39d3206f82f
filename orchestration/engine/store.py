"""A client for the object store's Swift, S3 and IAM APIs, with the rights of a stack's user."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from hashlib import sha256
from typing import Any, Final
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

from atoll.aws.signer import Signer, canonical_query
from atoll.config import Config, ServerSettings
from atoll.crypto.certificates import trust_in
from atoll.http.client import HttpAnswer, HttpClient, HttpFailedError
from atoll.http.majority import with_majority
from atoll.world import World, wall_s
from orchestration.engine.client import ServiceClient
from orchestration.resources.resource_type import RefusedError, StoreAnswer
from storage.auth.authenticator import ACCOUNT_PREFIX

TIMEOUT_S: Final = 30.0
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f]")
_FORM: Final = "application/x-www-form-urlencoded"
_IAM_VERSION: Final = "2010-05-08"


class StoreClient:
    """See `orchestration.resources.resource_type.Store`."""

    def __init__(
        self, world: World, config: Config, origin: str, region: str, client: ServiceClient
    ) -> None:
        """Use the store at `origin`, with the token and access key of `client`."""
        self._world = world
        self._origin = origin
        self._region = region
        self._client = client
        self._tls = trust_in(config[ServerSettings].tls_certificate)
        self.url = f"{origin}/v1/{ACCOUNT_PREFIX}{client.rights.project_id}"

    async def swift(
        self, method: str, path: str, headers: Mapping[str, str] | None = None
    ) -> StoreAnswer:
        """Send a Swift request with a token."""
        target = f"{self.url.removeprefix(self._origin)}/{path}"

        async def send() -> HttpAnswer:
            with_token = {"x-auth-token": self._client.token(), **(headers or {})}
            return await self._send(method, target, _as_utf8(with_token))

        if (answer := await send()).status == 401:
            self._client.forget_token()
            answer = await send()
        return _checked(answer)

    async def s3(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> StoreAnswer:
        """Send an S3 request, signed with an access key."""
        target = f"/{quote(path)}?{canonical_query(query)}" if query else f"/{quote(path)}"
        signed = await self._signed(method, target, body, headers or {}, "s3")
        return _checked(await self._send(method, target, signed, body))

    async def iam(self, action: str, **parameters: str) -> Mapping[str, Any]:
        """Call an IAM action, signed with an access key."""
        form = {"Action": action, "Version": _IAM_VERSION, **parameters}
        body = urlencode(form).encode()
        signed = await self._signed("POST", "/", body, {"content-type": _FORM}, "iam")
        answer = await self._send("POST", "/", signed, body)
        if answer.status >= 400:
            raise RefusedError(answer.status, _reason(answer))
        for element in ElementTree.fromstring(answer.body):  # noqa: S314 - our own store wrote it
            if _name(element).endswith("Result"):
                return dict(_members(element))
        return {}

    async def _signed(
        self,
        method: str,
        target: str,
        body: bytes,
        headers: Mapping[str, str],
        service: str,
    ) -> dict[str, str]:
        """Return headers together with those of a signature (AWS Signature Version 4)."""
        key = await (self._client.session() if service == "s3" else self._client.credentials())
        host = self._origin.partition("://")[2]
        signer = Signer(
            access_key=key.access_key,
            token=key.token,
            secret=key.secret,
            host=host,
            region=self._region,
            service=service,
        )
        digest, now_s = sha256(body).hexdigest(), wall_s(self._world.clock)
        return signer.signed_headers(method, target, _as_utf8(headers), digest, now_s)

    async def _send(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes = b""
    ) -> HttpAnswer:
        for name, value in headers.items():
            if _CONTROL.search(f"{name}{value}") or ":" in name:
                raise RefusedError(400, f"Header {name[:50]!r} has an invalid character.")
        headers = with_majority(method, headers)
        client = HttpClient(self._world, self._origin, TIMEOUT_S, self._tls)
        try:
            return await client.request(method, target, headers.items(), body)
        except HttpFailedError as error:
            raise RefusedError(503, f"The object store is unavailable: {error}") from error
        finally:
            await client.aclose()


def _as_utf8(headers: Mapping[str, str]) -> dict[str, str]:
    """Encode headers as UTF-8, with one character a byte, as the HTTP client takes them."""
    return {
        name.encode().decode("latin-1"): value.encode().decode("latin-1")
        for name, value in headers.items()
    }


def _checked(answer: HttpAnswer) -> StoreAnswer:
    if answer.status >= 400 and answer.status != 404:
        raise RefusedError(answer.status, _reason(answer))
    return StoreAnswer(answer.status, answer.headers, answer.body)


def _reason(answer: HttpAnswer) -> str:
    """Extract the message from an error response: XML from S3 and IAM, HTML from Swift."""
    text = answer.body.decode("utf-8", "replace")
    match = re.search(r"<Message>(.*?)</Message>", text, re.DOTALL)
    plain = match[1] if match else re.sub(r"<[^>]*>", " ", text)
    return " ".join(plain.split())[:500] or f"The store answered {answer.status}."


def _name(element: ElementTree.Element) -> str:
    return element.tag.rpartition("}")[2]


def _members(element: ElementTree.Element) -> Iterator[tuple[str, Any]]:
    """Yield an XML element's children as strings or mappings; `member` elements form a list."""
    every = [_value(one) for one in element if _name(one) == "member"]
    if every:
        yield "member", every
    for one in element:
        if _name(one) != "member":
            yield _name(one), _value(one)


def _value(element: ElementTree.Element) -> Any:
    return dict(_members(element)) if len(element) else (element.text or "")
