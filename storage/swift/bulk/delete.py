"""Bulk delete: many objects and containers by one request.

Follows OpenStack Swift (`swift.common.middleware.bulk`). Each line of the body is the path of a
container or an object, percent-encoded. Objects are deleted first, so that their containers are
empty.
"""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from urllib.parse import quote_from_bytes, unquote_to_bytes

import trio

from storage.model.container import ContainerRecord
from storage.model.errors import BodyIncompleteError, StoreError
from storage.model.header_text import is_utf8
from storage.proxy.engine import Engine
from storage.swift.access.authorization import Caller, Permission
from storage.swift.access.gate import Gate
from storage.swift.access.intents import DELETE_BUCKET, DELETE_OBJECT
from storage.swift.audit import audited
from storage.swift.body import RequestBody, declared_length
from storage.swift.rate_limits import SwiftRateLimits
from storage.swift.report import Report, response_of
from storage.swift.request import Request
from storage.swift.response import SwiftError
from storage.swift.settings import SwiftSettings
from storage.swift.slow_answer import answer_slowly
from storage.swift.target import Level, Target
from storage.swift.writes import Writes

CONCURRENCY = 512
"""Many enough that a device always has a full batch waiting while it commits another one."""

_BODY_BYTES_MAX = 2**62
_DELETED, MISSING = "Number Deleted", "Number Not Found"


def new_report() -> Report:
    """Return an empty report for a deletion."""
    return Report("delete", {_DELETED: 0, MISSING: 0})


class BulkDelete:
    """Handles bulk deletions.

    Args:
        writes: deletes the objects.
        gate: checks the permission for each name.
        rates: the rate limits, which apply to each name.
        settings: limits.
    """

    def __init__(
        self,
        engine: Engine,
        writes: Writes,
        gate: Gate,
        rates: SwiftRateLimits,
        settings: SwiftSettings,
    ) -> None:
        self._engine = engine
        self._writes = writes
        self._gate = gate
        self._rates = rates
        self._settings = settings
        self._line_bytes_max = 2 * (
            settings.object_name_bytes_max + settings.container_name_bytes_max + 2
        )

    async def handle(self, request: Request) -> None:
        """POST or DELETE with `bulk-delete`; this method sends the response itself."""
        await answer_slowly(request, new_report(), self._delete)

    async def _delete(self, request: Request, report: Report) -> None:
        """Delete the names in the body.

        Raises:
            SwiftError: the whole request is refused.
        """
        content_type = request.headers.get(b"content-type")
        if content_type and not content_type.startswith(b"text/plain"):
            raise SwiftError(406)
        names = await self._read_names(request)
        sweep = Sweep(
            self._engine, self._writes, self._gate, self._rates, self._settings, request, report
        )
        await sweep.run(name for name in names if b"/" in name.strip(b"/"))
        await sweep.run(name for name in names if b"/" not in name.strip(b"/"))
        sweep.conclude()

    async def _read_names(self, request: Request) -> list[bytes]:
        """Return the names in the body, decoded.

        Raises:
            SwiftError: 400, 411 or 413; 499 if the client disconnected.
        """
        length_bytes = declared_length(request.headers, _BODY_BYTES_MAX)
        body = RequestBody(request.receive, length_bytes, _BODY_BYTES_MAX)
        names: list[bytes] = []
        line = b""
        try:
            while data := await body.receive():
                *lines, line = (line + data).split(b"\n")
                names += [one.strip() for one in lines]
                self._check(names, line)
        except BodyIncompleteError:
            raise SwiftError(499) from None
        if line.strip():
            names.append(line.strip())
        self._check(names, b"")
        if names:
            names[0] = names[0].removeprefix(BOM_UTF8)  # some editors add a byte order mark
        return [unquote_to_bytes(name) for name in names if name]

    def _check(self, names: list[bytes], line: bytes) -> None:
        if len(names) > self._settings.bulk_deletes_max:
            text = f"Maximum Bulk Deletes: {self._settings.bulk_deletes_max} per request"
            raise SwiftError(413, text)
        if len(line) > self._line_bytes_max:
            raise SwiftError(400, "Invalid File Name")


class Sweep:
    """Deletes names, several at the same time."""

    def __init__(
        self,
        engine: Engine,
        writes: Writes,
        gate: Gate,
        rates: SwiftRateLimits,
        settings: SwiftSettings,
        request: Request,
        report: Report,
    ) -> None:
        self._engine = engine
        self._writes = writes
        self._gate = gate
        self._rates = rates
        self._settings = settings
        self._request = request
        self._account = request.target.account
        self._caller: Caller = request.caller
        self._report = report
        self._containers: dict[str, ContainerRecord] = {}
        self.has_server_errors = False

    async def run(self, names: Iterable[bytes]) -> None:
        """Delete names.

        Raises:
            SwiftError: 400, too many deletions failed.
        """
        waiting = iter(names)

        async def delete_some() -> None:
            for name in waiting:
                if len(self._report.errors) >= self._settings.bulk_delete_failures_max:
                    return
                await self._delete(name)

        async with trio.open_nursery() as nursery:
            for _ in range(CONCURRENCY):
                nursery.start_soon(delete_some)
        if len(self._report.errors) >= self._settings.bulk_delete_failures_max:
            raise SwiftError(400, "Max delete failures exceeded")

    def conclude(self) -> None:
        """Set the status of the whole operation.

        Raises:
            SwiftError: 400, the request contained no names.
        """
        report = self._report
        if report.errors:
            report.status = 502 if self.has_server_errors else 400
        elif not any(report.counts.values()):
            raise SwiftError(400, "Invalid bulk delete.")

    async def _delete(self, name: bytes) -> None:
        await self.count(name, partial(self._delete_path, name))

    async def count(self, name: bytes, delete: Callable[[], Awaitable[None]]) -> None:
        """Delete an object or container; add the result to the report."""
        report = self._report
        status = 204
        try:
            await delete()
        except (SwiftError, StoreError) as error:
            status = response_of(error).status
        if status == 204:
            report.counts[_DELETED] += 1
        elif status == 404:
            report.counts[MISSING] += 1
        else:
            self.has_server_errors |= status >= 500
            report.fail(quote_from_bytes(name), status)

    async def _delete_path(self, path: bytes) -> None:
        if not is_utf8(path):
            raise SwiftError(412)
        container, _, name = path.decode().lstrip("/").partition("/")
        if not container:
            raise SwiftError(404)
        if not name:
            target = Target(Level.CONTAINER, self._account, container, "")
            with audited(self._request, "delete", target):
                record, _ = await self._gate.admit(
                    self._caller, target, Permission.CHANGE, DELETE_BUCKET
                )
                if record is None:
                    raise SwiftError(404)
                await self._rates.admit("DELETE", target, record)
                await self._engine.delete_container(
                    self._account, container, record.is_same_generation
                )
            return
        record = await self._container(container, name)
        target = Target(Level.OBJECT, self._account, container, name)
        await self._rates.admit("DELETE", target, record)
        if len(name.encode()) > self._settings.object_name_bytes_max:
            raise SwiftError(404)
        async with self._writes.pacer:
            deletion = await self._writes.delete(record, name)
        if deletion.removed is None:
            raise SwiftError(404)

    async def _container(self, container: str, name: str) -> ContainerRecord:
        """Return the container of an object, if the caller may delete the object."""
        known = self._containers.get(container)
        if known is not None:
            return known
        target = Target(Level.OBJECT, self._account, container, name)
        admission = await self._gate.admit(self._caller, target, Permission.WRITE, DELETE_OBJECT)
        record = admission.record
        if record is None:
            raise SwiftError(404)
        if admission.covers_container:
            self._containers[container] = record
        return record
