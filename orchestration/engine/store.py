"""The object store as a stack's user has it: by Swift's API, S3's and IAM's."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from hashlib import sha256
from typing import Any, Final
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

from atoll.certificates import trust_in
from atoll.config import Config, ServerSettings
from atoll.http.client import HttpAnswer, HttpClient, HttpFailedError
from atoll.times import format_time_ms
from atoll.world import World, wall_s
from orchestration.engine.client import Asker
from orchestration.resources.resource_type import RefusedError, StoreAnswer
from storage.auth.authenticator import ACCOUNT_PREFIX
from storage.s3.signing.credential import Credential, sign

TIMEOUT_S: Final = 30.0
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f]")
_FORM: Final = "application/x-www-form-urlencoded"
_IAM_VERSION: Final = "2010-05-08"


class StoreClient:
    """See `orchestration.resources.resource_type.Store`."""

    def __init__(
        self, world: World, config: Config, origin: str, region: str, asker: Asker
    ) -> None:
        """Take the address of the store, and the rights with which to ask."""
        self._world = world
        self._origin = origin
        self._region = region
        self._asker = asker
        self._tls = trust_in(config[ServerSettings].tls_certificate)
        self.url = f"{origin}/v1/{ACCOUNT_PREFIX}{asker.rights.project_id}"

    async def swift(
        self, method: str, path: str, headers: Mapping[str, str] | None = None
    ) -> StoreAnswer:
        """Ask by Swift's API, with a token."""
        target = f"{self.url.removeprefix(self._origin)}/{path}"
        told = {"x-auth-token": self._asker.token(), **(headers or {})}
        return _admitted(await self._send(method, target, told))

    async def s3(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> StoreAnswer:
        """Ask by S3's API, signed with an access key."""
        target = f"/{quote(path, safe='/-._~')}"
        signed = await self._signed(method, target, query or {}, body, headers or {}, "s3")
        asked = _query(query or {})
        return _admitted(await self._send(method, f"{target}{asked and f'?{asked}'}", signed, body))

    async def iam(self, action: str, **parameters: str) -> Mapping[str, Any]:
        """Ask IAM, signed with an access key."""
        form = {"Action": action, "Version": _IAM_VERSION, **parameters}
        body = urlencode(form).encode()
        signed = await self._signed("POST", "/", {}, body, {"content-type": _FORM}, "iam")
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
        path: str,
        query: Mapping[str, str],
        body: bytes,
        headers: Mapping[str, str],
        service: str,
    ) -> dict[str, str]:
        """Return headers together with those of a signature (AWS Signature Version 4)."""
        key = await self._asker.key()
        now = re.sub("[-:]", "", format_time_ms(int(wall_s(self._world.clock) * 1000)))
        digest = sha256(body).hexdigest()
        found = {**headers, "x-amz-date": now, "x-amz-content-sha256": digest}
        lines = {**found, "host": self._origin.partition("://")[2]}
        names = ";".join(sorted(lines))
        head = "".join(f"{name}:{' '.join(lines[name].split())}\n" for name in sorted(lines))
        canonical = "\n".join((method, path, _query(query), head, names, digest))
        scope = f"{now[:8]}/{self._region}/{service}/aws4_request"
        hashed = sha256(canonical.encode()).hexdigest()
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashed}".encode()
        credential = Credential(key.access, scope.encode(), now[:8].encode(), self._region, service)
        signature = sign(key.secret, credential, text).decode()
        found["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={key.access}/{scope}, SignedHeaders={names}, "
            f"Signature={signature}"
        )
        return found

    async def _send(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes = b""
    ) -> HttpAnswer:
        for name, value in headers.items():
            if _CONTROL.search(f"{name}{value}") or ":" in name:
                raise RefusedError(400, f"{name[:50]!r} cannot be sent: a line must not break.")
        told = [(name, value.encode().decode("latin-1")) for name, value in headers.items()]
        client = HttpClient(self._world, self._origin, TIMEOUT_S, self._tls)
        try:
            return await client.request(method, target, told, body)
        except HttpFailedError as error:
            raise RefusedError(503, f"The store does not answer: {error}") from error
        finally:
            await client.aclose()


def _query(query: Mapping[str, str]) -> str:
    pairs = sorted(query.items())
    return "&".join(f"{quote(name, safe='-._~')}={quote(one, safe='-._~')}" for name, one in pairs)


def _admitted(answer: HttpAnswer) -> StoreAnswer:
    if answer.status >= 400 and answer.status != 404:
        raise RefusedError(answer.status, _reason(answer))
    return StoreAnswer(answer.status, answer.headers, answer.body)


def _reason(answer: HttpAnswer) -> str:
    """Return what an error of the store says: S3's and IAM's in XML, Swift's as a page."""
    text = answer.body.decode("utf-8", "replace")
    found = re.search(r"<Message>(.*?)</Message>", text, re.DOTALL)
    plain = found[1] if found else re.sub(r"<[^>]*>", " ", text)
    return " ".join(plain.split())[:500] or f"The store answered {answer.status}."


def _name(element: ElementTree.Element) -> str:
    return element.tag.rpartition("}")[2]


def _members(element: ElementTree.Element) -> Iterator[tuple[str, Any]]:
    """Yield the members of an element: texts, mappings, and lists for those called `member`."""
    every = [_value(one) for one in element if _name(one) == "member"]
    if every:
        yield "member", every
    for one in element:
        if _name(one) != "member":
            yield _name(one), _value(one)


def _value(element: ElementTree.Element) -> Any:
    return dict(_members(element)) if len(element) else (element.text or "")
