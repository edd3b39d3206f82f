"""A client for one account of a remote Swift, signed in by TempAuth or by Keystone."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from urllib.parse import quote, urlencode, urlsplit

import trio

from atoll.aws.s3_client import ANSWER_SIZE_BYTES_MAX, check_origin, trusting
from atoll.http.client import HttpAnswer, HttpFailedError
from atoll.http.majority import MAJORITY
from atoll.http.pool import Download, HttpPool
from atoll.world import World
from storage.importer.source import (
    ANSWER_S_MAX,
    CONNECTIONS_MAX,
    TIMEOUT_S,
    SourceAddress,
    SourceDownError,
    SourceError,
    error_for,
)


async def sign_in(world: World, address: SourceAddress, secret: str) -> tuple[str, str]:
    """Return a token and the URL of the account.

    Raises:
        SourceError: the credentials are refused, or the answer lacks one of the two.
    """
    pool = HttpPool(world, address.url, TIMEOUT_S, trusting(address.ca_pem))
    path = urlsplit(address.url).path.rstrip("/")
    try:
        if not address.project:
            headers = {"X-Auth-User": address.user, "X-Auth-Key": secret}
            sent = [(name, value.encode().decode("latin-1")) for name, value in headers.items()]
            answer = _check(pool, await pool.request("GET", path or "/", sent))
            return answer.headers["x-auth-token"], _account_url(answer.headers["x-storage-url"])
        sent, body = [("Content-Type", "application/json")], _keystone_request(address, secret)
        answer = _check(pool, await pool.request("POST", f"{path}/auth/tokens", sent, body))
        urls = [
            endpoint["url"]
            for service in json.loads(answer.body)["token"]["catalog"]
            for endpoint in service["endpoints"]
            if service["type"] == "object-store" and endpoint["interface"] == "public"
        ]
        return answer.headers["x-subject-token"], _account_url(urls[0])
    except HttpFailedError as error:
        raise SourceDownError(str(error)) from error
    except (LookupError, TypeError, ValueError, AttributeError) as error:
        raise SourceError(f"{pool.host} sent no token, or no URL of an object store") from error
    finally:
        await pool.aclose()


def _account_url(url: str) -> str:
    check_origin(urlsplit(url)._replace(path="").geturl())
    if not re.fullmatch(r"[!-~]+", url):
        raise ValueError(url)
    return url


def _keystone_request(address: SourceAddress, secret: str) -> bytes:
    domain = {"name": address.domain}
    user = {"name": address.user, "domain": domain, "password": secret}
    identity = {"methods": ["password"], "password": {"user": user}}
    scope = {"project": {"name": address.project, "domain": domain}}
    return json.dumps({"auth": {"identity": identity, "scope": scope}}).encode()


def _check(pool: HttpPool, answer: HttpAnswer) -> HttpAnswer:
    if answer.status // 100 != 2:
        raise error_for(answer.status, f"{pool.host} answered {answer.status}")
    return answer


class SwiftClient:
    """Reads an account. It connects only to the address's `url` and `storage_url`.

    The methods raise `SourceError` for any status but 2xx.
    """

    def __init__(self, world: World, address: SourceAddress, secret: str) -> None:
        self._world = world
        self._address = address
        self._secret = secret
        self._path = urlsplit(address.storage_url).path.rstrip("/")
        self._pool = HttpPool(
            world,
            address.storage_url,
            TIMEOUT_S,
            trusting(address.ca_pem),
            connections_max=2 * CONNECTIONS_MAX,
            answer_size_bytes_max=ANSWER_SIZE_BYTES_MAX,
            answer_s_max=ANSWER_S_MAX,
        )
        self._token = ""
        self._signing_in = trio.Lock()

    async def request(
        self, method: str, path: str = "", query: Mapping[str, str] | None = None
    ) -> HttpAnswer:
        """Send a request for a path below the account."""
        headers = await self._headers()
        try:
            answer = await self._pool.request(method, self._target(path, query), headers.items())
        except HttpFailedError as error:
            raise SourceDownError(str(error)) from error
        return self._check(answer)

    async def info(self) -> bytes:
        """Return the cluster's capabilities, which are beside the API's version in the path."""
        try:
            answer = await self._pool.request("GET", f"{self._path.rsplit('/', 2)[0]}/info", ())
        except HttpFailedError as error:
            raise SourceDownError(str(error)) from error
        return _check(self._pool, answer).body

    @asynccontextmanager
    async def download(
        self, path: str, query: Mapping[str, str], headers: Mapping[str, str], *, is_short: bool
    ) -> AsyncIterator[Download]:
        """Read an object; see `HttpPool.download`."""
        sent = {**await self._headers(), **headers}.items()
        try:
            async with self._pool.download(
                self._target(path, query), sent, is_short=is_short
            ) as download:
                self._check(download.answer)
                yield download
        except HttpFailedError as error:
            raise SourceDownError(str(error)) from error

    async def aclose(self) -> None:
        """Close all connections."""
        await self._pool.aclose()

    async def _headers(self) -> dict[str, str]:
        if not self._token:
            async with self._signing_in:
                if not self._token:
                    self._token, _ = await sign_in(self._world, self._address, self._secret)
        # A replica may be outdated, at Swift and at Atoll.
        return {"X-Auth-Token": self._token, "X-Newest": "true", MAJORITY: "true"}

    def _target(self, path: str, query: Mapping[str, str] | None) -> str:
        target = f"{self._path}/{quote(path)}" if path else self._path
        return f"{target}?{urlencode(query, quote_via=quote)}" if query else target

    def _check(self, answer: HttpAnswer) -> HttpAnswer:
        if answer.status == 401:
            self._token = ""  # it has expired; the next attempt signs in again
            raise SourceDownError(f"{self._pool.host} answered 401")
        return _check(self._pool, answer)
