"""How a simulated client talks to a front door: with real requests, but without a socket.

The front doors are the real applications. As in reality, a client that gets a server error does not
know whether its write took effect.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol
from urllib.parse import quote, unquote

from atoll.http import App
from storage.model.errors import (
    BodyIncompleteError,
    ContainerMissingError,
    ObjectMissingError,
    OutcomeUnknownError,
    PreconditionFailedError,
    StoreError,
    UnavailableError,
)
from storage.proxy.engine import Attributes, Body

ACCOUNT = "AUTH_sim"
SECRET = bytes(32)
HOST = "simulated"


class SizedBody(Body, Protocol):
    """A body whose length is known in advance.

    Attributes:
        size_bytes: length of the whole body.
    """

    size_bytes: int


class Match(NamedTuple):
    """The condition of a write, in a form that both the engine and the front doors accept.

    Attributes:
        etag: the object must have this etag; empty for any.
        is_absent: whether there must be no object instead.
    """

    etag: str = ""
    is_absent: bool = False

    def __call__(self, current: Any, /) -> None:
        """Check an object's record, or None, against the condition."""
        is_met = current is None
        if not self.is_absent:
            is_met = current is not None and self.etag in ("", current.etag)
        if not is_met:
            raise PreconditionFailedError("another is there")

    @property
    def headers(self) -> Mapping[str, str]:
        """The condition as headers of a request."""
        if self.is_absent:
            return {"if-none-match": "*"}
        return {"if-match": f'"{self.etag}"' if self.etag else "*"}


class SeenObject(NamedTuple):
    """What a client learns about an object from its headers.

    Attributes:
        etag: without quotation marks.
    """

    path: str
    etag: str
    size_bytes: int
    metadata: Mapping[str, str]


class Hash(NamedTuple):
    """What a listing says about an object."""

    etag: str


class Listed(NamedTuple):
    """An entry of a listing."""

    name: str
    row: Hash


@dataclass(slots=True)
class Answer:
    """A response, as far as it was received."""

    status: int = 0
    headers: dict[str, str] = field(default_factory=dict)
    body: bytearray = field(default_factory=bytearray)
    is_complete: bool = False

    def check(self, *, is_read: bool = False) -> None:
        """Raise the error that the engine would have raised, as far as a client can tell."""
        if self.status == 412:
            raise PreconditionFailedError("another is there")
        if self.status == 404:
            raise (ContainerMissingError if is_read else ObjectMissingError)("nothing is there")
        if self.status >= 300 or not self.is_complete:
            error = UnavailableError if is_read else OutcomeUnknownError
            raise error(f"status {self.status}")

    def seen(self, path: str, prefix: str) -> SeenObject:
        """Return the object that the headers describe.

        Args:
            prefix: prefix of the headers with the user's metadata.
        """
        metadata = {
            name.removeprefix(prefix): text
            for name, text in self.headers.items()
            if name.startswith(prefix)
        }
        etag = self.headers["etag"].strip('"')
        return SeenObject(path, etag, int(self.headers["content-length"]), metadata)


async def exchange(
    app: App, method: str, path: str, query: str, headers: Mapping[str, str], body: Body | None
) -> Answer:
    """Send a request to an application, and return the answer."""
    answer = Answer()

    async def receive() -> dict[str, Any]:
        piece = b""
        if body is not None:
            try:
                piece = await body.receive()
            except BodyIncompleteError:
                return {"type": "http.disconnect"}
        return {"type": "http.request", "body": piece, "more_body": bool(piece)}

    async def send(message: Mapping[str, Any]) -> None:
        if message["type"] == "http.response.start":
            answer.status = message["status"]
            for name, value in message["headers"]:
                answer.headers[name.decode().lower()] = value.decode()
            return
        if method != "HEAD":
            answer.body += message.get("body", b"")
        answer.is_complete = not message.get("more_body", False)

    scope = {
        "type": "http",
        "http_version": "1.1",
        "method": method,
        "scheme": "http",
        "path": unquote(path),
        "raw_path": path.encode(),
        "query_string": query.encode(),
        "client": ("127.0.0.1", 40000),
        "headers": [(name.encode(), value.encode()) for name, value in headers.items()],
    }
    try:
        await app(scope, receive, send)
    except StoreError:
        answer.is_complete = False  # a real server closes the connection in this case
    return answer


class SeenPayload:
    """The payload of an object, with the interface that `storage.proxy.engine.Engine.open` has.

    Args:
        door: the front door that returned the object.
        record: the object; if it has been replaced, its successor is not read.
    """

    whole: bytes | None = None

    def __init__(self, door: Door, record: SeenObject) -> None:
        self._door = door
        self._record = record

    async def __aenter__(self) -> SeenPayload:
        return self

    async def __aexit__(self, *_: object) -> None:
        return

    async def read(self, start: int, stop: int) -> AsyncIterator[bytes]:
        """Yield the bytes from `start` up to `stop`."""
        headers = {"if-match": f'"{self._record.etag}"'}
        if (start, stop) != (0, self._record.size_bytes):
            headers["range"] = f"bytes={start}-{stop - 1}"
        answer = await self._door.send("GET", self._record.path, headers)
        if answer.status in (404, 412):
            raise ObjectMissingError("replaced meanwhile")
        answer.check(is_read=True)
        yield bytes(answer.body)


class Door(ABC):
    """Has the methods of an engine for which a front door has requests.

    Attributes:
        metadata_prefix: prefix of the headers with a user's metadata.
    """

    metadata_prefix: str

    @abstractmethod
    async def send(
        self,
        method: str,
        path: str,
        headers: Mapping[str, str] | None = None,
        body: Body | None = None,
        query: str = "",
        account: str = ACCOUNT,
    ) -> Answer:
        """Send a request as the administrator of an account, and return the answer."""

    async def put_object(
        self,
        container: str,
        name: str,
        attributes: Attributes,
        body: SizedBody,
        *,
        condition: Match | None = None,
    ) -> None:
        """Store an object."""
        headers = {"content-type": attributes.content_type, "content-length": str(body.size_bytes)}
        headers |= {self.metadata_prefix + key: text for key, text in attributes.metadata.items()}
        headers |= {} if condition is None else condition.headers
        (await self.send("PUT", f"{container}/{quote(name)}", headers, body)).check()

    async def delete_object(
        self, container: str, name: str, condition: Match | None = None
    ) -> None:
        """Delete an object."""
        headers = {} if condition is None else condition.headers
        (await self.send("DELETE", f"{container}/{quote(name)}", headers)).check()

    async def object(self, container: str, name: str) -> SeenObject | None:
        """Return what the headers of an object say, or None if there is no object."""
        path = f"{container}/{quote(name)}"
        answer = await self.send("HEAD", path)
        if answer.status == 404:
            return None
        answer.check(is_read=True)
        return answer.seen(path, self.metadata_prefix)

    def open(self, _: str, record: SeenObject) -> SeenPayload:
        """Return a payload to read from, as long as the object is not replaced."""
        return SeenPayload(self, record)
