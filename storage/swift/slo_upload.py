"""Uploads of the manifests of static large objects."""

from __future__ import annotations

from storage.model.container import ContainerRecord
from storage.model.errors import BodyTooLargeError
from storage.model.header_text import is_true
from storage.model.object import ObjectRecord
from storage.model.swift_times import http_date, whole_seconds
from storage.proxy.engine import Condition
from storage.swift.body import RequestBody, declared_length
from storage.swift.changes import new_attributes
from storage.swift.conditions import write_condition
from storage.swift.large_objects.slo_manifest import Piece, parse_pieces
from storage.swift.large_objects.static_large import BadSegmentsError
from storage.swift.metadata import MetadataRules, RequestHeaders
from storage.swift.objects import Objects, announced_etag, created, quoted_etag
from storage.swift.report import Report, ReportFormat, choose_report_format
from storage.swift.request import Request, existing
from storage.swift.response import PAGES, Response, SwiftError, reason
from storage.swift.settings import SwiftSettings
from storage.swift.slow_answer import ACCEPTED, answer_slowly
from storage.swift.symlinks import refuse_target
from storage.swift.versions.versioning import new_version_headers

_ROOT = "upload"


class ManifestUploads:
    """Handles `multipart-manifest=put`.

    Args:
        rules: the limits of metadata.
        settings: limits.
    """

    def __init__(self, objects: Objects, rules: MetadataRules, settings: SwiftSettings) -> None:
        self._objects = objects
        self._rules = rules
        self._bytes_max = settings.slo_manifest_bytes_max

    async def create(self, request: Request) -> Response | None:
        """PUT: store a manifest; if the client wishes, the response begins before the check."""
        if b"x-copy-from" in request.headers:
            raise SwiftError(405, "Multipart Manifest PUTs cannot be COPY requests")
        refuse_target(request.headers)
        condition = write_condition(request.headers)
        container, name = existing(request), request.target.object
        self._objects.check_new_name(name)
        pieces = parse_pieces(await self._read(request), (container.name, name))
        self._objects.static.check_count(pieces)
        if not is_true(request.parameters.raw(b"heartbeat")):
            return await self.answer(request, container, name, pieces, request.headers, condition)

        async def work(_: Request, report: Report) -> None:
            await self._report(request, container, pieces, condition, report)

        await answer_slowly(request, Report(_ROOT, {}), work, ACCEPTED)
        return None

    async def _read(self, request: Request) -> bytes:
        """Return the body of the request.

        Raises:
            SwiftError: 411 or 413.
        """
        limit = self._bytes_max
        too_large = SwiftError(413, f"Manifest File > {limit} bytes")
        length = request.headers.get(b"content-length", b"")
        if length.isdigit() and (len(length) > len(str(limit)) or int(length) > limit):
            raise too_large
        body = RequestBody(request.receive, declared_length(request.headers, limit), limit)
        pieces: list[bytes] = []
        try:
            while data := await body.receive():
                pieces.append(data)
        except BodyTooLargeError:
            raise too_large from None
        return b"".join(pieces)

    async def answer(
        self,
        request: Request,
        container: ContainerRecord,
        name: str,
        pieces: list[Piece],
        headers: RequestHeaders,
        condition: Condition | None,
    ) -> Response:
        """Store a manifest and return the response.

        Args:
            request: the client's request.
            pieces: the entries of the manifest.
            headers: contain the metadata.
            condition: the condition on the existing object.
        """
        try:
            record = await self._store(request, container, name, pieces, headers, condition)
        except BadSegmentsError as error:
            accepted = choose_report_format(request.headers.get(b"accept", b""))
            form = accepted or ReportFormat("text/plain")
            return Response(400, [form.header], form.write_facts({}, error.errors, _ROOT))
        status, (kind, _, modified), body, _ = created(record)
        headers_sent = [kind, quoted_etag(record), modified, *new_version_headers(record)]
        return Response(status, headers_sent, body)

    async def _report(
        self,
        request: Request,
        container: ContainerRecord,
        pieces: list[Piece],
        condition: Condition | None,
        report: Report,
    ) -> None:
        name = request.target.object
        try:
            record = await self._store(request, container, name, pieces, request.headers, condition)
        except BadSegmentsError as error:
            report.status, report.body, report.errors = 400, reason(400), error.errors
            return
        except SwiftError as error:
            status, _, body, _ = error.response
            report.status = status
            report.body = reason(status) if body == PAGES.get(status) else body.decode()
            return
        report.status = 201
        report.details = {
            "Etag": quoted_etag(record)[1].decode(),
            "Last Modified": http_date(whole_seconds(record.modified)).decode(),
        }

    async def _store(
        self,
        request: Request,
        container: ContainerRecord,
        name: str,
        pieces: list[Piece],
        headers: RequestHeaders,
        condition: Condition | None,
    ) -> ObjectRecord:
        attributes = new_attributes(headers, name, self._rules, self._objects.now_s())
        return await self._objects.static.store(
            request.caller,
            container,
            name,
            attributes,
            pieces,
            etag=announced_etag(request.headers),
            condition=condition,
        )
