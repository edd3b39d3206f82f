"""Archive upload: stores each file of a tar archive as an object.

Follows OpenStack Swift (`swift.common.middleware.bulk`). The archive is parsed while it arrives,
and is not stored itself. Names are used as they are, without leading slashes and "./". Links, and
files outside of a container, are skipped and listed in the report. Small files are stored many at a
time, so that they share the disk's syncs. Large files are stored while they arrive. Extended
attributes "user.meta.*" become metadata, and "user.mime_type" becomes the content type.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple
from urllib.parse import quote_from_bytes

import trio

from storage.model.container import ContainerRecord
from storage.model.errors import BodyIncompleteError, StoreError
from storage.model.header_text import is_utf8
from storage.proxy.engine import Body, BytesBody
from storage.s3.bucket_defaults import BucketDefaults
from storage.swift.access.authorization import Permission
from storage.swift.access.gate import Gate
from storage.swift.access.intents import write_intent
from storage.swift.audit import audited
from storage.swift.body import RequestBody, declared_length
from storage.swift.bulk.archive import FORMATS, Expander
from storage.swift.bulk.tar import Event, Kind, MemberBegins, MemberData, TarError, TarReader
from storage.swift.changes import new_attributes
from storage.swift.metadata import OBJECT_PREFIX, MetadataRules
from storage.swift.objects import Objects
from storage.swift.rate_limits import SwiftRateLimits
from storage.swift.report import Report, response_of
from storage.swift.request import Request
from storage.swift.response import SwiftError
from storage.swift.settings import SwiftSettings
from storage.swift.slow_answer import answer_slowly
from storage.swift.target import Level, Target

CONCURRENCY: Final = 512
"""Many enough that a device always has a full batch waiting while it commits another one."""
SMALL_SIZE_BYTES_MAX: Final = 64 * 1024
HELD_BYTES_MAX: Final = 8 * 1024 * 1024
"""The limit for small files in memory that are being stored or waiting for it."""
_HELD_BYTES_MIN: Final = 1024
"""The minimum size that each file counts with."""

_BODY_BYTES_MAX = 2**62
_CREATED = "Number Files Created"
_LEFT_OUT = "Number Files Left Out"
_PAX_PREFIXES = (b"SCHILY.xattr.user.", b"LIBARCHIVE.xattr.user.")
_PAX_META = b"meta."
_PAX_TYPE = b"mime_type"
_EXPIRY_HEADERS = (b"x-delete-at", b"x-delete-after")


class BulkUpload:
    """Handles uploads of archives.

    Args:
        gate: checks the permission for each container.
        rates: the rate limits, which apply to each file.
        rules: the limits of metadata.
        settings: limits.
    """

    def __init__(
        self,
        gate: Gate,
        objects: Objects,
        rates: SwiftRateLimits,
        rules: MetadataRules,
        settings: SwiftSettings,
        defaults: BucketDefaults,
    ) -> None:
        self._defaults = defaults
        self._gate = gate
        self._objects = objects
        self._rates = rates
        self._rules = rules
        self._settings = settings

    async def handle(self, request: Request) -> None:
        """PUT with `extract-archive`; this method sends the response itself.

        Raises:
            SwiftError: 400, the format is unknown.
        """
        kind = request.parameters.raw(b"extract-archive").decode("latin-1").lower().strip(".")
        make = FORMATS.get(kind)
        if make is None:
            raise SwiftError(400, "Unsupported archive format")
        expander = make()

        async def work(request: Request, report: Report) -> None:
            await self._extract(request, report, expander)

        await answer_slowly(request, Report("extract", {_CREATED: 0}, status=201), work)

    async def _extract(self, request: Request, report: Report, expander: Expander) -> None:
        """Store the files of the archive in the request.

        Raises:
            SwiftError: the whole request is refused; files that were already stored remain.
        """
        length_bytes = declared_length(request.headers, _BODY_BYTES_MAX)
        body = RequestBody(request.receive, length_bytes, _BODY_BYTES_MAX)
        members = _Members(body, expander)
        containers = _Containers(self._defaults, self._gate, self._rates, self._settings, request)
        extraction = _Extraction(
            self._objects, self._rules, self._settings, request, report, containers
        )
        try:
            await extraction.run(members)
        except TarError as error:
            raise SwiftError(400, f"Invalid Tar File: {error}") from error
        except BodyIncompleteError:
            raise SwiftError(499) from None
        if extraction.has_failed:
            report.status = 502 if extraction.has_server_errors else 400
        elif not report.counts[_CREATED]:
            raise SwiftError(400, "Invalid Tar File: No Valid Files")


class _Members:
    """The members of an archive, while it arrives."""

    def __init__(self, body: RequestBody, expander: Expander) -> None:
        self._body = body
        self._expander = expander
        self._reader = TarReader()
        self._events: Iterator[Event] = iter(())
        self._has_data = False

    async def next(self) -> MemberBegins | None:
        """Return the next member, or None at the end; unread data of the last one is skipped.

        Raises:
            TarError: this is not a valid archive.
            BodyIncompleteError: the client disconnected.
        """
        while (event := await self._next_event()) is not None:
            if isinstance(event, MemberBegins):
                self._has_data = True
                return event
            await trio.lowlevel.checkpoint()  # a few bytes can expand to many members
        return None

    async def receive(self) -> bytes:
        """Return the next bytes of the member's data; none at its end. See `next` for errors."""
        event = await self._next_event() if self._has_data else None
        self._has_data = isinstance(event, MemberData)
        return event.data if isinstance(event, MemberData) else b""

    async def _next_event(self) -> Event | None:
        while True:
            event = next(self._events, None)
            if event is not None:
                return event
            data = await self._body.receive()
            if not data:
                self._expander.close()
                self._reader.close()
                return None
            self._events = self._read(data)

    def _read(self, data: bytes) -> Iterator[Event]:
        for piece in self._expander.feed(data):
            yield from self._reader.feed(piece)


class _Containers:
    """The containers for the files; missing ones are created.

    Args:
        gate: checks the permission for each container.
        rates: the rate limits, which apply to each container and file.
        settings: limits.
        request: the request with the archive; its caller needs the permissions.
    """

    def __init__(
        self,
        defaults: BucketDefaults,
        gate: Gate,
        rates: SwiftRateLimits,
        settings: SwiftSettings,
        request: Request,
    ) -> None:
        self._defaults = defaults
        self._gate = gate
        self._rates = rates
        self._settings = settings
        self._request = request
        self._account = request.target.account
        self._caller = request.caller
        self._intent = write_intent(request.headers)
        self._known: dict[str, ContainerRecord] = {}
        self._made = 0

    async def get(self, container: str, name: str) -> ContainerRecord:
        """Return a container, after checking that the caller may store an object with this name.

        Raises:
            SwiftError: 401, 403 or 404; 400 if too many containers had to be created.
        """
        known = self._known.get(container)
        if known is not None:
            return known
        inside = Target(Level.OBJECT, self._account, container, name)
        itself = Target(Level.CONTAINER, self._account, container, "")
        if await self._gate.container(itself) is None:
            with audited(self._request, "create", itself):
                await self._make(itself)
        admission = await self._gate.admit(self._caller, inside, Permission.WRITE, self._intent)
        record = admission.record
        if record is None:
            raise SwiftError(404)
        if admission.covers_container:
            self._known[container] = record
        return record

    async def _make(self, target: Target) -> None:
        await self._gate.admit(self._caller, target, Permission.CHANGE)
        if len(target.container.encode()) > self._settings.container_name_bytes_max:
            raise SwiftError(404)
        if self._made >= self._settings.bulk_upload_containers_max:
            most = self._settings.bulk_upload_containers_max
            raise SwiftError(400, f"More than {most} containers to create from tar.")
        await self._rates.admit("PUT", target, None)
        identity = self._request.identity
        user = target.account if identity is None else identity.user
        if await self._defaults.create_container(target.account, target.container, user, {}, None):
            self._made += 1

    async def admit(self, container: ContainerRecord, name: str) -> None:
        """Wait until the rate limits allow to store an object in a container.

        Raises:
            SwiftError: 498 or 497.
        """
        target = Target(Level.OBJECT, self._account, container.name, name)
        await self._rates.admit("PUT", target, container)


class _SmallFile(NamedTuple):
    """A file of an archive, completely in memory."""

    path: bytes
    container: ContainerRecord
    headers: Mapping[bytes, bytes]
    data: bytes

    @property
    def held_bytes(self) -> int:
        """The size that it counts with while it is in memory."""
        return max(len(self.data), _HELD_BYTES_MIN)


class _Extraction:
    """Stores members; small ones concurrently, but never two with the same name."""

    def __init__(
        self,
        objects: Objects,
        rules: MetadataRules,
        settings: SwiftSettings,
        request: Request,
        report: Report,
        containers: _Containers,
    ) -> None:
        self._objects = objects
        self._rules = rules
        self._settings = settings
        self._report = report
        self._containers = containers
        self._base = "/".join(
            part for part in (request.target.container, request.target.object.rstrip("/")) if part
        ).encode()
        self._headers = {
            name: value
            for name, value in request.headers.items()
            if name in _EXPIRY_HEADERS or name.startswith(OBJECT_PREFIX.encode())
        }
        self._waiting: deque[_SmallFile] = deque()
        self._held: set[bytes] = set()
        self._held_bytes = 0
        self._stored = trio.Event()
        self._tasks = 0
        self._failures = 0
        self.has_server_errors = False

    @property
    def has_failed(self) -> bool:
        """Whether any file was refused."""
        return self._failures > 0

    async def run(self, members: _Members) -> None:
        """Store all members.

        Raises:
            SwiftError: 401, or 400 if too many containers had to be created.
            TarError: this is not a valid archive.
            BodyIncompleteError: the client disconnected.
        """
        refusal: Exception | None = None
        async with trio.open_nursery() as nursery:
            try:
                while (member := await members.next()) is not None:
                    if self._failures >= self._settings.bulk_upload_failures_max:
                        break
                    path = self._path_of(member)
                    if path is not None:
                        await self._begin(nursery, path, member, members)
            except (SwiftError, TarError, BodyIncompleteError) as error:
                refusal = error  # raised after the running uploads have ended
        if refusal is not None:
            raise refusal

    def _path_of(self, member: MemberBegins) -> bytes | None:
        """Return container and object for a member, or None if it is no file in a container."""
        if member.kind is Kind.NOTE:
            return None
        path = member.name.removeprefix(b"./").lstrip(b"/")
        if self._base:
            path = self._base + b"/" + path
        if member.kind is Kind.FILE and b"/" in path:
            return path
        self._leave_out(path, 415 if member.kind is Kind.OTHER else 404)
        return None

    async def _begin(
        self, nursery: trio.Nursery, path: bytes, member: MemberBegins, members: _Members
    ) -> None:
        """Store a large member, or begin to store a small one.

        Raises:
            SwiftError: 401 or 400; see `run`.
        """
        if not is_utf8(path):
            self._fail(path, 412)
            return
        if member.size_bytes > self._settings.object_size_bytes_max:
            self._fail(path, 413)
            return
        try:
            container_name, _, name = path.decode().partition("/")
            container = await self._containers.get(container_name, name)
        except SwiftError as refusal:
            if refusal.response.status in (400, 401):
                raise
            self._fail(path, refusal.response.status)
            return
        except StoreError as error:
            self._fail(path, response_of(error).status)
            return
        while path in self._held:
            await self._wait()
        headers = self._headers | _pax_headers(member.pax)
        if member.size_bytes > SMALL_SIZE_BYTES_MAX:
            await self._store(path, container, headers, members, member.size_bytes)
            return
        pieces = []
        while data := await members.receive():
            pieces.append(data)
        await self._hold(nursery, _SmallFile(path, container, headers, b"".join(pieces)))

    async def _hold(self, nursery: trio.Nursery, file: _SmallFile) -> None:
        """Queue a file to be stored; return once there is space in memory for another one."""
        self._held.add(file.path)
        self._held_bytes += file.held_bytes
        self._waiting.append(file)
        if self._tasks < CONCURRENCY:
            self._tasks += 1
            nursery.start_soon(self._store_waiting)
        while self._held_bytes > HELD_BYTES_MAX:
            await self._wait()

    async def _wait(self) -> None:
        """Wait until one of the queued files has been stored or refused."""
        self._stored = trio.Event()
        await self._stored.wait()

    async def _store_waiting(self) -> None:
        """Store queued files until there are none left."""
        while self._waiting:
            file = self._waiting.popleft()
            body = BytesBody(file.data)
            await self._store(file.path, file.container, file.headers, body, len(file.data))
            self._held.remove(file.path)
            self._held_bytes -= file.held_bytes
            self._stored.set()
        self._tasks -= 1

    async def _store(
        self,
        path: bytes,
        container: ContainerRecord,
        headers: Mapping[bytes, bytes],
        body: Body,
        size_bytes: int,
    ) -> None:
        """Store an object; add the result to the report."""
        name = path.partition(b"/")[2].decode()
        try:
            if not name:
                raise SwiftError(404)
            self._objects.check_new_name(name)
            await self._containers.admit(container, name)
            attributes = new_attributes(headers, name, self._rules, self._objects.now_s())
            writes = self._objects.writes
            if size_bytes > SMALL_SIZE_BYTES_MAX:  # one at a time, and at the client's pace
                await writes.put(container, name, attributes, body, size_bytes=size_bytes)
            else:
                async with writes.pacer:
                    await writes.put(container, name, attributes, body, size_bytes=size_bytes)
        except BodyIncompleteError:
            raise
        except (SwiftError, StoreError) as error:
            self._fail(path, response_of(error).status)
        else:
            self._report.counts[_CREATED] += 1

    def _fail(self, path: bytes, status: int) -> None:
        self._failures += 1
        self.has_server_errors |= status >= 500
        self._tell(path, status)

    def _leave_out(self, path: bytes, status: int) -> None:
        """Report a member that cannot become an object; this does not count as a failure."""
        counts = self._report.counts
        counts[_LEFT_OUT] = counts.get(_LEFT_OUT, 0) + 1
        if counts[_LEFT_OUT] <= self._settings.bulk_upload_failures_max:
            self._tell(path, status)

    def _tell(self, path: bytes, status: int) -> None:
        longest = self._settings.object_name_bytes_max + self._settings.container_name_bytes_max
        self._report.fail(quote_from_bytes(path[: longest + 2]), status)


def _pax_headers(pax: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    """Return the headers for a member's extended attributes (formats of GNU and BSD tar)."""
    headers: dict[bytes, bytes] = {}
    for keyword, value in pax.items():
        for prefix in _PAX_PREFIXES:
            if not keyword.startswith(prefix):
                continue
            attribute = keyword[len(prefix) :]
            if attribute == _PAX_TYPE:
                headers[b"content-type"] = value
            elif attribute.startswith(_PAX_META):
                name = OBJECT_PREFIX.encode() + attribute[len(_PAX_META) :].lower()
                headers[name] = value
    return headers
