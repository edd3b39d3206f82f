"""Reads forms with files, and passes the files on while they arrive."""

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
    """A file in a form.

    Attributes:
        name: that it has on the user's machine, with its folders if a folder was chosen.
        content_type: as the browser knows it.
        pieces: its bytes, until the next file is asked for.
    """

    name: str
    content_type: str
    pieces: AsyncGenerator[bytes]


class UploadForm:
    """A form with files, which come after all other fields.

    Args:
        request: with the form.

    Attributes:
        fields: name → value, as far as they have arrived.

    Raises:
        InvalidError: this is no form with files.
    """

    def __init__(self, request: Request) -> None:
        self.fields: dict[str, str] = {}
        self._request = request
        self._events: deque[Event] = deque()
        content_type = request.headers.get("content-type", "").encode("latin-1")
        with _as_refusal():
            boundary = form_boundary(content_type)
            if boundary is None:
                raise FormError("it has no files")
            self._reader = FormReader(boundary)

    async def files(self) -> AsyncGenerator[File]:
        """Yield the files. What was not read of one is passed over.

        Raises:
            HttpError: there is none.
            InvalidError: the form is damaged, or ends too early.
            ClientDisconnect: the browser left before its end.
        """
        name = ""
        while not isinstance(event := await self._next(), FormEnds):
            if isinstance(event, PartBegins) and event.filename:
                # Browsers write a quotation mark so (HTML Standard, multipart/form-data encoding).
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
        """Return what comes next in the form."""
        while not self._events:
            message = await self._request.receive()
            if message["type"] == "http.disconnect":
                raise ClientDisconnect
            with _as_refusal():
                self._events.extend(self._reader.feed(message.get("body", b"")))
                if not message.get("more_body", False):
                    self._reader.close()
        return self._events.popleft()


@contextmanager
def _as_refusal() -> Iterator[None]:
    try:
        yield
    except FormError as error:
        raise InvalidError(f"The form can't be read: {error}.") from error


def read_json(kind: type[T], data: bytes) -> T:
    """Return what the script says of its files.

    Raises:
        InvalidError: it has another form.
    """
    check_json(data, "The upload")
    try:
        return TypeAdapter(kind).validate_json(data)
    except ValidationError as error:
        raise InvalidError(f"The upload can't be read: {error.errors()[0]['msg']}.") from error


async def exactly(request: Request, size_bytes: int) -> AsyncGenerator[bytes]:
    """Yield the body of a request, and never more than it was said to have.

    Raises:
        InvalidError: it has another size.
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
