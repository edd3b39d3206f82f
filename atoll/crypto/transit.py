"""Secrets that the transit engine of OpenBao or Vault has wrapped.

Only the supervisor calls the server. It keeps the unwrapped secrets in memory, and gives them to
the node's processes. So no request waits for the server, and a running node survives its outage.
"""

from __future__ import annotations

import json
import math
import re
from base64 import b64decode, b64encode
from collections.abc import Mapping
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import trio

from atoll.cluster import SECRET_SIZE_BYTES, WRAPPED, read_cluster
from atoll.config import setting
from atoll.errors import OperatorError
from atoll.log import get_logger
from atoll.secret_input import read_small_file
from atoll.ticking import rest
from atoll.world import DiskError, World
from atoll.world.own_address import is_loopback

TIMEOUT_S: Final = 5.0
RETRY_S: Final = 2.0
RENEW_S: Final = 60.0
NOTICE_S: Final = 7 * 86_400
"""How long before a token's end the operator is warned."""

log = get_logger()


def _url_error(url: str) -> str | None:
    if not url:
        return None
    try:
        parts = urlsplit(url)
        is_valid = parts.port != 0 and re.fullmatch(r"https?://[\w.:\[\]-]+/?", url, re.ASCII)
    except ValueError:
        is_valid = False
    if not is_valid:
        return 'must be a URL such as "https://vault.example:8200"'
    is_safe = parts.scheme == "https" or is_loopback(parts.hostname or "")
    return None if is_safe else "must use https, except on loopback"


def _path_error(path: str) -> str | None:
    is_valid = re.fullmatch(r"\w[\w.-]*(/\w[\w.-]*)*", path, re.ASCII)
    return None if is_valid else "must consist of letters, digits and . _ - /"


@dataclass(frozen=True, slots=True, kw_only=True)
class TransitSettings:
    """The OpenBao or Vault server that wraps new master keys (docs/how-to/vault.md)."""

    url: str = setting("", "URL of the server.", check=_url_error)
    mount: str = setting(
        "transit", "Path of the transit engine, including any namespace.", check=_path_error
    )
    key_name: str = setting("atoll", "Name of the transit key.", check=_path_error)
    token_file: Path | None = setting(None, "File with the token; it is read for each request.")
    ca_file: Path | None = setting(
        None, "PEM file of the server's authority. Defaults to the system's authorities."
    )

    def __post_init__(self) -> None:
        """Raise ValueError if the URL or the token is missing."""
        if bool(self.url) != bool(self.token_file):
            raise ValueError("url and token_file must be set together")


def token_problem(token: Mapping[str, Any], renewal_error: str) -> str:
    """Return why a token will stop working, or else an empty string.

    Args:
        token: the answer of Vault's `lookup-self`, after an attempt to renew it.
    """
    if token["ttl"]:  # a token that never expires cannot be renewed
        if renewal_error:
            return f"the token cannot be renewed: {renewal_error}"
        is_endless = token.get("period") and not token.get("explicit_max_ttl")
        if token["ttl"] < NOTICE_S and not is_endless:
            hours = math.ceil(token["ttl"] / 3600)
            return f"the token expires in {hours} h, and cannot be renewed indefinitely"
    if not token.get("orphan", True):
        return "the token will be revoked with the login that created it"
    return ""


class Transit:
    """The unwrapped secrets of a node. Methods raise OperatorError.

    Attributes:
        problem: why a secret in `cluster.json` cannot be unwrapped; otherwise empty.
        warning: why the node's next start may be unable to unwrap it, and the remedy.
    """

    def __init__(self, settings: TransitSettings, world: World, data: Path) -> None:
        self._settings = settings
        self._world = world
        self._data = data
        self._secrets: dict[str, str] = {}
        self.problem = self.warning = ""

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep the node's secrets unwrapped, until cancelled. It has started after one attempt."""
        await self.unwrap_all()
        task_status.started()
        renewal = trio.current_time()
        while self._settings.url:
            if trio.current_time() >= renewal:
                renewal = trio.current_time() + RENEW_S
                await self.check_access()
            await rest(RETRY_S)
            await self.unwrap_all()

    def cached(self, wrapped: str) -> str:
        """Return a secret in hex, without calling the server."""
        if wrapped not in self._secrets:
            raise OperatorError(self.problem or "the secret has not been unwrapped yet")
        return self._secrets[wrapped]

    async def generate(self) -> str:
        """Return a new secret: wrapped if a server is configured, and otherwise in hex."""
        secret = self._world.random.randbytes(SECRET_SIZE_BYTES)
        if not self._settings.url:
            return secret.hex()
        wrapped = await self._call("encrypt", "plaintext", b64encode(secret).decode(), "ciphertext")
        await self.unwrap(wrapped)
        if not wrapped.startswith(WRAPPED) or self.cached(wrapped) != secret.hex():
            raise OperatorError(f"{self._settings.url} does not decrypt what it has encrypted")
        return wrapped

    async def unwrap(self, wrapped: str) -> None:
        """Have the server decrypt a secret, unless it is cached."""
        if wrapped not in self._secrets:
            text = await self._call("decrypt", "ciphertext", wrapped, "plaintext")
            if not re.fullmatch(r"[A-Za-z0-9+/]{43}=", text):
                raise OperatorError(f"{self._settings.url} did not return a secret of 32 bytes")
            self._secrets[wrapped] = b64decode(text).hex()

    async def unwrap_all(self) -> None:
        """Unwrap the secrets in `cluster.json`, or else set `problem`."""
        problem = ""
        try:
            for secret in self._wrapped_secrets():
                await self.unwrap(secret)
        except (OperatorError, DiskError, OSError) as error:
            problem = str(error)
            if problem != self.problem:
                log.warning("cannot unwrap a master key; will retry", reason=problem)
        self.problem = problem

    async def check_access(self) -> None:
        """Renew the token, do what the next start will do, and set `warning`.

        That start may be months away, and until then the cached secrets hide every fault.
        """
        remedy = f"write a new token to {self._settings.token_file}"
        try:
            reason = await self._renew_token()
            for secret in self._wrapped_secrets():
                await self._call("decrypt", "ciphertext", secret, "plaintext")
        except (OperatorError, DiskError, OSError) as error:
            reason, remedy = str(error), f"check the server and its policy, or {remedy}"
        warning = reason and f"{reason}; {remedy} (docs/how-to/vault.md)"
        if warning and warning != self.warning:
            log.warning("the next start may be unable to unwrap the master key", reason=warning)
        self.warning = warning

    async def _renew_token(self) -> str:
        """Return the result of `token_problem`."""
        renewal_error = ""
        try:
            await self._request("POST", "/v1/auth/token/renew-self", {}, "lease_duration", int)
        except OperatorError as error:
            renewal_error = str(error)
        token = await self._request("GET", "/v1/auth/token/lookup-self", {}, "ttl", int)
        return token_problem(token, renewal_error)

    def _wrapped_secrets(self) -> list[str]:
        cluster = read_cluster(self._world.disk, self._data)
        secrets = reversed(cluster.encryption_secrets) if cluster else ()
        return [secret for secret in secrets if secret.startswith(WRAPPED)]

    async def _call(self, action: str, field: str, value: str, result: str) -> str:
        target = f"/v1/{self._settings.mount}/{action}/{self._settings.key_name}"
        return str((await self._request("POST", target, {field: value}, result, str))[result])

    async def _request(
        self, method: str, target: str, fields: dict[str, str], result: str, kind: type
    ) -> Mapping[str, Any]:
        """Return the fields of an answer, in which `result` is of the given kind."""
        from atoll.aws.s3_client import trusting
        from atoll.http.client import HttpClient, HttpFailedError  # most supervisors never need it

        settings, world = self._settings, self._world
        if settings.token_file is None:
            raise OperatorError("the key is wrapped by OpenBao or Vault, but transit.url is unset")
        try:
            token = read_small_file(settings.token_file).strip()
            if not re.fullmatch(r"[!-~]+", token):
                raise OperatorError(f"{settings.token_file} must contain one token")
            tls = trusting(read_small_file(settings.ca_file)) if settings.ca_file else None
            client = HttpClient(world, settings.url, TIMEOUT_S, tls, proxies=world.proxies)
            async with aclosing(client):
                body = json.dumps(fields).encode() if method == "POST" else b""
                response = await client.request(method, target, [("X-Vault-Token", token)], body)
            match json.loads(response.body) if response.body.startswith(b"{") else None:
                case {"auth": {**data}} | {"data": {**data}} if isinstance(data.get(result), kind):
                    return {str(name): value for name, value in data.items()}
                case {"errors": [error, *_]}:
                    reason = " ".join(str(error).split())[:200]
                case _:
                    reason = f"status {response.status}"
        except (HttpFailedError, OSError, ValueError) as failure:
            reason = str(failure)
        raise OperatorError(f"{settings.url.removesuffix('/')}{target}: {reason}")
