"""Parses multipart forms and streams their files without buffering them."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass
from typing import Final, TypeVar

from pydantic import TypeAdapter, ValidationError
from starlette.requests import ClientDisconnect, Request

from atoll.failures import InvalidError
from atoll.http.form import (
    Event,
    FormEnds,
    FormError,
    FormReader,
    PartBegins,
    PartData,
    form_boundary,
)
from atoll.json_input import check_json
from atoll.web import HttpError

FIELD_BYTES_MAX: Final = 64 * 1024
FIELDS_MAX: Final = 20
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class File:
    """An uploaded file.

    Attributes:
        name: the file name, with its relative path if a folder was uploaded.
        content_type: the type that the browser sent.
        pieces: the content; readable until the next file is requested.
    """

    name: str
    content_type: str
    pieces: AsyncGenerator[bytes]


class UploadForm:
    """A multipart form whose files come after all other fields.

    Attributes:
        fields: the other fields received so far.

    Raises:
        InvalidError: the request is not a multipart form.
    """

    def __init__(self, request: Request) -> None:
        self.fields: dict[str, str] = {}
        self._request = request
        self._events: deque[Event] = deque()
        content_type = request.headers.get("content-type", "").encode("latin-1")
        with _as_invalid():
            boundary = form_boundary(content_type)
            if boundary is None:
                raise FormError("it has no files")
            self._reader = FormReader(boundary)

    async def files(self) -> AsyncGenerator[File]:
        """Yield the files, skipping whatever the caller did not read of the previous one.

        Raises:
            HttpError: the form has no file.
            InvalidError: the form is malformed or truncated.
            ClientDisconnect: the browser disconnected during the upload.
        """
        name = ""
        while not isinstance(event := await self._next(), FormEnds):
            if isinstance(event, PartBegins) and event.filename:
                # Browsers escape a quotation mark as %22 (HTML Standard, multipart/form-data).
                name = event.filename.replace("%22", '"')
                yield File(name, event.content_type, self._pieces())
            elif isinstance(event, PartBegins):
                self.fields[event.name] = await self._value()
                if len(self.fields) > FIELDS_MAX:
                    raise InvalidError(f"The form has more than {FIELDS_MAX} fields.")
        if not name:
            raise HttpError(400, "Choose a file first.")

    async def _value(self) -> str:
        value = bytearray()
        while isinstance(event := await self._next(), PartData):
            value += event.data
            if len(value) > FIELD_BYTES_MAX:
                raise InvalidError(f"A field is longer than {FIELD_BYTES_MAX} bytes.")
        return value.decode("utf-8", "replace")

    async def _pieces(self) -> AsyncGenerator[bytes]:
        while isinstance(event := await self._next(), PartData):
            yield event.data

    async def _next(self) -> Event:
        """Return the form parser's next event, reading more of the body if needed."""
        while not self._events:
            message = await self._request.receive()
            if message["type"] == "http.disconnect":
                raise ClientDisconnect
            with _as_invalid():
                self._events.extend(self._reader.feed(message.get("body", b"")))
                if not message.get("more_body", False):
                    self._reader.close()
        return self._events.popleft()


@contextmanager
def _as_invalid() -> Iterator[None]:
    try:
        yield
    except FormError as error:
        raise InvalidError(f"The form can't be read: {error}.") from error


def read_json(kind: type[T], data: bytes) -> T:
    """Parse the JSON in which the upload script describes its files.

    Raises:
        InvalidError: the JSON does not match the type.
    """
    check_json(data, "The upload")
    try:
        return TypeAdapter(kind).validate_json(data)
    except ValidationError as error:
        raise InvalidError(f"The upload can't be read: {error.errors()[0]['msg']}.") from error


async def exactly(request: Request, size_bytes: int) -> AsyncGenerator[bytes]:
    """Yield the body of a request, never more than `size_bytes`.

    Raises:
        InvalidError: the body is longer or shorter.
    """
    left = size_bytes
    async with aclosing(request.stream()) as pieces:
        async for piece in pieces:
            left -= len(piece)
            if left < 0:
                break
            if piece:
                yield piece
    if left:
        raise InvalidError(f"The upload does not have the {size_bytes} bytes that were announced.")
