"""The client of the API."""

from __future__ import annotations

import json
import ssl
from collections.abc import Callable
from contextlib import aclosing, suppress
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from pydantic import TypeAdapter

from atoll.crypto.certificates import load_authority
from atoll.errors import OperatorError
from atoll.http.client import HttpAnswer, HttpClient, HttpFailedError, HttpUnreachableError
from atoll.secret_input import read_secret
from atoll.world import World
from storage.volume.client import VolumeClient
from storage.volume.errors import FailedError, MissingError, UnreachableError, error_named
from storage.volume.model import VolumeInfo
from storage.volume.remote.protocol import (
    DEADLINE_S,
    OPERATIONS,
    PREFIX,
    ForbiddenError,
    TokenError,
)

PROBE_S: Final = 3.0
RESPONSE_BYTES_MAX: Final = 64 * 2**20
_NAMES: Final = {operation.method or name: name for name, operation in OPERATIONS.items()}


class RemoteClient(VolumeClient):
    """The volumes of a token's pool. A request that one endpoint fails is sent to the next.

    Args:
        endpoints: URLs of nodes or load balancers, separated by commas.
        token: returns the current token.
        ca_file: authorities for https, instead of the system's.
        pool: if given, the token must be for it.
        request_id: sent with each request; see `storage.volume.remote.protocol.Request`.

    Raises:
        OperatorError: an argument is invalid.
    """

    def __init__(
        self,
        world: World,
        endpoints: str,
        token: Callable[[], str],
        ca_file: Path | None = None,
        *,
        pool: str | None = None,
        request_id: str = "",
    ) -> None:
        self._world = world
        self._urls = [_checked_url(url.strip()) for url in endpoints.split(",")]
        if ca_file and any(urlsplit(url).scheme != "https" for url in self._urls):
            raise OperatorError("--ca-file needs https in every endpoint")
        self._token = token
        self._tls = _trusting(ca_file) if ca_file else None
        self._fields = {"pool": pool, "request_id": request_id}

    async def snapshot(self, name: str, snapshot: str) -> VolumeInfo:
        """Create a snapshot of a volume, which may be in use."""
        return (await self.snapshot_together([name], snapshot))[0]

    async def request(self, operation: str, patience_s: float = 0, **arguments: object) -> Any:
        """Return an operation's result. The server sets the deadline."""
        if (name := _NAMES.get(operation)) is None:
            raise ForbiddenError(f"a token does not allow {operation}; run it on a node")
        for key, fixed in OPERATIONS[name].fixed.items():
            if arguments.pop(key, None) not in (None, False, fixed):
                raise ForbiddenError(f"a token does not allow {operation} with {key}")
        body, reasons, may_be_done = json.dumps({**self._fields, **arguments}).encode(), [], False
        for url in list(self._urls):
            try:
                return _result(url, name, await self._post(url, name, body))
            except MissingError:
                if may_be_done and name.startswith("delete"):
                    return None
                raise
            except (HttpFailedError, UnreachableError, FailedError) as error:
                may_be_done |= not isinstance(error, HttpUnreachableError)
                reasons.append(str(error))
                self._urls.sort(key=url.__eq__)  # the next request tries it last
        raise UnreachableError("; ".join(reasons))

    async def _post(self, url: str, name: str, body: bytes) -> HttpAnswer:
        if not (token := self._token()).isascii():
            raise TokenError("the token is not valid: it has characters other than ASCII")
        if len(self._urls) > 1:  # or a dead node would cost the whole deadline
            try:
                async with self._connection(url, PROBE_S) as connection:
                    await connection.request("GET", "/minio/health/live", [])
            except HttpFailedError as error:
                raise HttpUnreachableError(str(error)) from error
        headers = [("Authorization", f"Bearer {token}"), ("Content-Type", "application/json")]
        async with self._connection(url, DEADLINE_S + PROBE_S) as connection:
            return await connection.request("POST", PREFIX + name, headers, body)

    def _connection(self, url: str, timeout_s: float) -> aclosing[HttpClient]:
        world, size_max = self._world, RESPONSE_BYTES_MAX
        client = HttpClient(
            world, url, timeout_s, self._tls, answer_size_bytes_max=size_max, proxies=world.proxies
        )
        return aclosing(client)


def read_token(path: Path | None) -> str:
    """Return the token in a file or in the environment; raises OperatorError."""
    return read_secret(path, "ATOLL_VOLUME_TOKEN", "Token", "--token-file")


@cache
def _result_type(name: str) -> TypeAdapter[Any]:
    return TypeAdapter(OPERATIONS[name].result)


def _result(url: str, name: str, response: HttpAnswer) -> Any:
    with suppress(ValueError, KeyError, TypeError):
        body = json.loads(response.body)
        if response.status == 200:  # this drops the fields that a newer release has added
            result_type = _result_type(name)
            return result_type.dump_python(result_type.validate_python(body["result"]))
        raise error_named(body["kind"], body["error"])
    raise UnreachableError(f"{url} responded with status {response.status}, not as the volume API")


def _checked_url(url: str) -> str:
    with suppress(ValueError):
        parts = urlsplit(url)
        is_bare = url.isascii() and not (parts.path.strip("/") or parts.query or parts.username)
        if parts.scheme in ("http", "https") and parts.hostname and parts.port != 0 and is_bare:
            return url
    raise OperatorError(f"{url!r} is not an endpoint; use a URL such as https://node1:8080")


def _trusting(ca_file: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        load_authority(context, ca_file)
    except (ssl.SSLError, ValueError) as error:
        raise OperatorError(f"{ca_file} has no certificate in PEM format") from error
    return context
