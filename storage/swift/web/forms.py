"""FormPost: uploads from an HTML form that contains a signature.

Follows OpenStack Swift (`swift.common.middleware.formpost`). The signature covers the path under
which files may be stored, the page to which the browser is redirected, the maximum size and number
of files, and the expiry time. A field must precede the files that it applies to.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from html import escape
from typing import NamedTuple
from urllib.parse import quote

from atoll.http.form import (
    Event,
    FormEnds,
    FormError,
    FormReader,
    PartBegins,
    PartData,
    form_boundary,
)
from atoll.world import Clock, wall_s
from storage.model.container import ContainerRecord
from storage.model.errors import StoreError
from storage.proxy.engine import Body, Engine
from storage.swift.access.authorization import Caller, Permission, Ticket
from storage.swift.access.gate import Gate
from storage.swift.access.intents import write_intent
from storage.swift.access.signatures import is_signed_by_any, keys_of, read_signature
from storage.swift.body import RequestBody, declared_length
from storage.swift.changes import new_attributes
from storage.swift.metadata import MetadataRules
from storage.swift.objects import Objects
from storage.swift.request import Request
from storage.swift.response import (
    HTML,
    PLAIN,
    Response,
    SwiftError,
    of_store_error,
    refuse,
    status_line,
)
from storage.swift.settings import SwiftSettings
from storage.swift.target import Level, Target, decode_path

VALUE_BYTES_MAX = 4096
_FORM_BYTES_MAX = 2**62
FIELDS_MAX = 100
_FORM_TYPE = b"multipart/form-data"
_NUMBER_LENGTH_MAX = 18
_SIGNED_NUMBERS = ("max_file_size", "max_file_count", "expires")
_ABOUT_FORM = b"FormPost: "


def is_form(request: Request) -> bool:
    """Tell whether a request is such a form."""
    return (
        request.method == "POST"
        and request.headers.get(b"content-type", b"")[: len(_FORM_TYPE)].lower() == _FORM_TYPE
    )


class _Outcome(NamedTuple):
    """The result of a form.

    Attributes:
        status: the status code.
        message: additional text.
        body: the response body for a refused file.
    """

    status: int
    message: str = ""
    body: bytes = b""


class Forms:
    """Handles forms.

    Args:
        rules: the limits of metadata.
        settings: limits.
        clock: physical time, which decides when forms expire.
    """

    def __init__(
        self,
        engine: Engine,
        gate: Gate,
        objects: Objects,
        rules: MetadataRules,
        settings: SwiftSettings,
        clock: Clock,
    ) -> None:
        self._engine = engine
        self._gate = gate
        self._objects = objects
        self._rules = rules
        self._size_bytes_max = settings.object_size_bytes_max
        self._clock = clock

    async def post(self, request: Request, container: ContainerRecord | None) -> Response:
        """POST of a form: store the files in it.

        Args:
            request: its path is a container, or a prefix for the names of the files.
            container: the container, if it exists.

        Raises:
            SwiftError: 400 or 401; files before the refused one remain stored.
        """
        length_bytes = declared_length(request.headers, _FORM_BYTES_MAX)
        received = RequestBody(request.receive, length_bytes, _FORM_BYTES_MAX)
        try:
            boundary = form_boundary(request.headers[b"content-type"])
        except FormError:
            raise refuse("FormPost: invalid starting boundary") from None
        parts = _Parts(received, FormReader(boundary or b""))
        fields: dict[str, str] = {}
        outcome: _Outcome | None = None
        files = 0
        while (part := await parts.next()) is not None:
            if not part.filename:
                await _read_field(parts, part, fields)
                continue
            files += 1
            if files > _number(fields, "max_file_count"):
                outcome = _Outcome(400, "max file count exceeded")
                break
            size_bytes_max = _number(fields, "max_file_size")
            headers = _headers(fields, part)
            await self._check_signature(request, fields)
            name = request.target.object + part.filename
            body = _FileBody(parts, size_bytes_max, self._size_bytes_max)
            outcome = await self._store(request, container, name, headers, body)
            if outcome.status >= 400:
                break
        if outcome is None:
            outcome = _Outcome(400, "no files to process")
        return _answer(outcome, fields.get("redirect", ""))

    async def _check_signature(self, request: Request, fields: dict[str, str]) -> None:
        """Check that the form was signed with one of the account's or container's keys.

        Raises:
            SwiftError: 401, it was not, or it has expired; 400, a field is not a number.
        """
        target = request.target
        keys = []
        if target.level is not Level.ACCOUNT:
            account = await self._engine.account_record(target.account)
            container = await self._engine.container(target.account, target.container)
            keys = [
                *keys_of(account.values if account else {}, "account"),
                *keys_of(container.values if container else {}, "container"),
            ]
        if not keys:
            raise _unauthorized("invalid signature")
        if _number(fields, "expires") < int(wall_s(self._clock)):
            raise _unauthorized("form expired")
        signed = [decode_path(request.path), fields.get("redirect", "")]
        signed += [fields.get(name) or "0" for name in _SIGNED_NUMBERS]
        message = "\n".join(signed).encode()
        try:
            signature = read_signature(fields.get("signature", ""))
        except ValueError:
            raise _unauthorized("invalid signature") from None
        if not is_signed_by_any(signature, keys, message):
            raise _unauthorized("invalid signature")

    async def _store(
        self,
        request: Request,
        container: ContainerRecord | None,
        name: str,
        headers: Mapping[bytes, bytes],
        body: Body,
    ) -> _Outcome:
        """Store a file; return the result if it is refused.

        Raises:
            SwiftError: the rest of the form is malformed, or the file is larger than the form
                allows.
        """
        if container is None:
            return _Outcome(404)
        caller = Caller(None, ticket=Ticket(container.account, container.name), scope=request.scope)
        target = Target(Level.OBJECT, container.account, container.name, name)
        try:
            self._objects.check_new_name(name)
            await self._gate.admit(caller, target, Permission.WRITE, write_intent(headers))
            attributes = new_attributes(headers, name, self._rules, self._objects.now_s())
            await self._objects.writes.put(container, name, attributes, body)
        except SwiftError as error:
            if error.response.body.startswith(_ABOUT_FORM):
                raise
            return _Outcome(error.response.status, body=error.response.body)
        except StoreError as error:
            response = of_store_error(error)
            return _Outcome(response.status, body=response.body)
        return _Outcome(201)


class _Parts:
    """The parts of a form, in order.

    Args:
        reader: parses the form.
    """

    def __init__(self, body: RequestBody, reader: FormReader) -> None:
        self._body = body
        self._reader = reader
        self._events: deque[Event] = deque()
        self._has_begun = False
        self._has_data = False

    async def next(self) -> PartBegins | None:
        """Return the next part, or None at the end; unread data of the last part is skipped.

        Raises:
            SwiftError: 400, the form is malformed.
        """
        while True:
            event = await self._next_event()
            if isinstance(event, PartBegins):
                self._has_data = True
                return event
            if isinstance(event, FormEnds):
                return None

    async def data(self) -> bytes:
        """Return the next bytes of the part; none at its end.

        Raises:
            SwiftError: 400, the form is malformed.
        """
        event = await self._next_event() if self._has_data else None
        self._has_data = isinstance(event, PartData)
        return event.data if isinstance(event, PartData) else b""

    async def _next_event(self) -> Event:
        while not self._events:
            data = await self._body.receive()
            try:
                if not data:
                    self._reader.close()
                self._events.extend(self._reader.feed(data))
            except FormError as error:
                reason = str(error) if self._has_begun else "invalid starting boundary"
                raise refuse(f"FormPost: {reason}") from error
        self._has_begun = True
        return self._events.popleft()


class _FileBody:
    """A file in a form, as the body of an upload.

    Args:
        form_bytes_max: the maximum size that the form allows.
        object_bytes_max: the maximum size of any object.
    """

    def __init__(self, parts: _Parts, form_bytes_max: int, object_bytes_max: int) -> None:
        self._parts = parts
        self._form_bytes_max = form_bytes_max
        self._object_bytes_max = object_bytes_max
        self._size_bytes = 0

    async def receive(self) -> bytes:
        """Return the next bytes; none at the end.

        Raises:
            SwiftError: 400, it is larger than the form allows, or the form is malformed; 413, it is
                larger than any object may be.
        """
        data = await self._parts.data()
        self._size_bytes += len(data)
        if self._size_bytes > self._form_bytes_max:
            raise refuse("FormPost: max_file_size exceeded")
        if self._size_bytes > self._object_bytes_max:
            raise SwiftError(413)
        return data


async def _read_field(parts: _Parts, part: PartBegins, fields: dict[str, str]) -> None:
    """Read a field; a value that is too long is truncated.

    Raises:
        SwiftError: 400, there are too many fields, or one is not UTF-8.
    """
    value = b""
    while data := await parts.data():
        value += data[: VALUE_BYTES_MAX - len(value)]
    if len(fields) >= FIELDS_MAX:
        raise refuse("FormPost: too many fields")
    try:
        fields[part.name.lower()] = value.decode().rstrip("\r\n")
    except UnicodeDecodeError:
        raise refuse("FormPost: a field is not valid UTF-8") from None


def _headers(fields: dict[str, str], part: PartBegins) -> dict[bytes, bytes]:
    """Return the headers for storing the file, as in a PUT.

    Raises:
        SwiftError: 400.
    """
    given = {
        b"content-type": fields.get("content-type", part.content_type),
        b"content-encoding": fields.get("content-encoding", part.content_encoding),
    }
    for name, unit in (("x_delete_at", "Unix timestamp"), ("x_delete_after", "Number of seconds")):
        if name in fields:
            try:
                given[name.replace("_", "-").encode()] = str(int(fields[name][:_NUMBER_LENGTH_MAX]))
            except ValueError:
                raise refuse(f"FormPost: {name} not an integer: {unit} required.") from None
    return {name: value.encode() for name, value in given.items() if value}


def _number(fields: dict[str, str], name: str) -> int:
    """Return a field as a number; 0 if it is missing.

    Raises:
        SwiftError: 400.
    """
    try:
        return int(fields.get(name, "")[:_NUMBER_LENGTH_MAX] or 0)
    except ValueError:
        shown = "expired" if name == "expires" else name
        raise refuse(f"FormPost: {shown} not an integer") from None


def _answer(outcome: _Outcome, redirect: str) -> Response:
    """Return the response for the browser: the result, or a redirect with the result."""
    if not redirect:
        text = status_line(outcome.status)
        if outcome.message:
            text += f"\r\nFormPost: {outcome.message.title()}"
        return Response(outcome.status, [PLAIN], outcome.body or text.encode())
    joint = "&" if "?" in redirect else "?"
    url = f"{redirect}{joint}status={outcome.status}&message={quote(outcome.message)}"
    location = url.encode().replace(b"\r", b"%0D").replace(b"\n", b"%0A").replace(b"\0", b"%00")
    body = f'<html><body><p><a href="{escape(url)}">Click to continue...</a></p></body></html>'
    return Response(303, [HTML, (b"Location", location)], body.encode())


def _unauthorized(reason: str) -> SwiftError:
    return SwiftError(401, f"FormPost: {reason.title()}")
