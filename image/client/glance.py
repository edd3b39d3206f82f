"""A cloud's Images API, as one of its users asks it."""

from __future__ import annotations

import json
import shlex
import ssl
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import trio

from atoll.edited import decode_text
from atoll.errors import OperatorError
from atoll.http.client import HttpAnswer, HttpClient, HttpFailedError
from atoll.world import World

TIMEOUT_S: Final = 90.0
ANSWER_S_MAX: Final = 3600.0
ANSWER_SIZE_BYTES_MAX: Final = 2**30
POLL_S: Final = 0.25
_NEEDED: Final = ("OS_AUTH_URL", "OS_USERNAME", "OS_PASSWORD")
_JSON: Final = {"Content-Type": "application/json"}


class CloudError(OperatorError):
    """A cloud did not do what it was asked.

    Attributes:
        status: of its answer; 0 if there was none.
    """

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


def read_credentials(path: Path) -> dict[str, str]:
    """Return the variables in a file such as credentials.env; raises OperatorError."""
    try:
        lines = decode_text(path.read_bytes()).splitlines()
        words = [word for line in lines if line.strip()[:1] != "#" for word in shlex.split(line)]
    except (OSError, ValueError) as error:
        raise OperatorError(f"{path}: {getattr(error, 'strerror', error)}") from error
    return dict(word.split("=", 1) for word in words if "=" in word)


class Glance:
    """One user's view. Methods raise CloudError. On cancel: a request may have been carried out.

    Attributes:
        project_id: in which the user acts, once logged in.
        url: of the API, once logged in.
    """

    def __init__(self, world: World, variables: Mapping[str, str]) -> None:
        """Take OpenStack's usual variables; raises OperatorError if they cannot be used."""
        if missing := [name for name in _NEEDED if not variables.get(name)]:
            raise OperatorError(f"the credentials lack {', '.join(missing)}")
        if not variables["OS_AUTH_URL"].startswith(("http://", "https://")):
            raise OperatorError("OS_AUTH_URL must begin with http:// or https://")
        self._world = world
        self._variables = variables
        self._token = self.project_id = self.url = ""
        authority = variables.get("OS_CACERT")
        try:
            self._tls = ssl.create_default_context(cafile=authority) if authority else None
        except OSError as error:
            raise OperatorError(f"OS_CACERT {authority}: {error.strerror}") from error

    async def log_in(self) -> None:
        """Get a token, and find the API."""
        told = self._variables
        user = {"name": told["OS_USERNAME"], "password": told["OS_PASSWORD"]}
        password = {"user": {**user, "domain": self._named("USER_DOMAIN")}}
        project = {**self._named("PROJECT"), "domain": self._named("PROJECT_DOMAIN")}
        identity = {"methods": ["password"], "password": password}
        body = json.dumps({"auth": {"identity": identity, "scope": {"project": project}}})
        url = told["OS_AUTH_URL"].rstrip("/").removesuffix("/v3") + "/v3/auth/tokens"
        answer = await self._request("POST", url, _JSON, body.encode())
        token = _json(answer)["token"]
        self._token, self.project_id = answer.headers["x-subject-token"], token["project"]["id"]
        urls = [
            one["url"]
            for service in token["catalog"]
            for one in service["endpoints"]
            if (service["type"], one["interface"]) == ("image", told.get("OS_INTERFACE", "public"))
            and told.get("OS_REGION_NAME", "") in ("", one["region"])
        ]
        if not urls:
            raise OperatorError(f"the cloud at {told['OS_AUTH_URL']} has no image service")
        self.url = told.get("OS_IMAGE_ENDPOINT_OVERRIDE", urls[0]).rstrip("/")

    def _named(self, what: str) -> dict[str, str]:
        if found := self._variables.get(f"OS_{what}_ID"):
            return {"id": found}
        return {"name": self._variables.get(f"OS_{what}_NAME", "Default")}

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes = b""
    ) -> HttpAnswer:
        """Return a successful answer. A token that has expired is renewed."""

        async def attempt() -> HttpAnswer:
            signed = {**headers, "X-Auth-Token": self._token}
            return await self._request(method, self.url + path, signed, body)

        try:
            return await attempt()
        except CloudError as error:
            if error.status != 401:
                raise
        await self.log_in()
        return await attempt()

    async def ask(self, method: str, path: str, body: object = None) -> Any:
        """Send JSON, and return JSON."""
        patch = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
        data = b"" if body is None else json.dumps(body).encode()
        return _json(await self.send(method, path, patch if method == "PATCH" else _JSON, data))

    async def own_images(self) -> list[dict[str, Any]]:
        """Return the project's images, hidden ones too."""
        found = []
        for hidden in ("false", "true"):
            page: Any = {"next": f"/v2/images?owner={self.project_id}&os_hidden={hidden}"}
            while "next" in page:
                page = await self.ask("GET", page["next"])
                found += page["images"]
        return found

    async def wait_for_import(self, image_id: str) -> None:
        """Wait until an import has ended, which the cloud sees to; raise its reason if it fails."""
        while True:
            task = (await self.ask("GET", f"/v2/images/{image_id}/tasks"))["tasks"][-1]
            if task["status"] == "success":
                return
            if task["status"] == "failure":
                raise CloudError(task["message"], 400)
            await trio.sleep(POLL_S)

    async def _request(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes
    ) -> HttpAnswer:
        client = HttpClient(
            self._world,
            url,
            TIMEOUT_S,
            self._tls,
            answer_size_bytes_max=ANSWER_SIZE_BYTES_MAX,
            answer_s_max=ANSWER_S_MAX,
        )
        target = urlsplit(url)._replace(scheme="", netloc="").geturl()
        try:
            async with aclosing(client):
                answer = await client.request(
                    method, target, headers.items(), _cut(body), len(body)
                )
        except HttpFailedError as error:
            raise CloudError(str(error)) from error
        if answer.status >= 300:
            told = _json(answer) or {}
            message = told.get("message") or told.get("error") or f"status {answer.status}"
            raise CloudError(
                message["message"] if isinstance(message, dict) else message, answer.status
            )
        return answer


async def _cut(body: bytes, size_bytes: int = 2**20) -> AsyncGenerator[memoryview]:
    """Yield a body in pieces, each of which has the whole timeout: a line may be slow."""
    for start in range(0, len(body), size_bytes):
        yield memoryview(body)[start : start + size_bytes]


def _json(answer: HttpAnswer) -> Any:
    try:
        return json.loads(answer.body or b"null")
    except ValueError as error:
        raise CloudError(
            f"an answer with status {answer.status} is no JSON", answer.status
        ) from error
