"""Static large objects: objects made of the segments that a manifest lists.

Follows OpenStack Swift (`swift.common.middleware.slo`). The manifest is stored as one of the
store's own composite objects (`storage.proxy.manifest`), so the S3 door can read it, too. To read
or create a static large object, a caller must be allowed to read its segments.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import quote

from atoll.concurrency import gather
from storage.model.container import ContainerRecord
from storage.model.errors import PayloadLostError, StoreError
from storage.model.header_text import encode
from storage.model.link import OBJECT_MANIFEST, STATIC_LARGE, is_static
from storage.model.object import ObjectRecord
from storage.proxy.content.reading import Found
from storage.proxy.engine import Attributes, Condition, Engine, Payload
from storage.proxy.manifest import SEGMENTS_MAX, Manifest
from storage.proxy.segments import NESTING_MAX, InlinePayload
from storage.swift.access.authorization import Caller, Permission
from storage.swift.access.gate import Gate
from storage.swift.large_objects.slo_manifest import (
    Draft,
    Piece,
    Problem,
    manifest_etag,
    manifest_json,
    md5,
    parts_count,
    raw_json,
)
from storage.swift.ranges import Span, content_range
from storage.swift.report import response_of
from storage.swift.request import Request
from storage.swift.response import SwiftError, refuse, status_line
from storage.swift.selection import Selection
from storage.swift.settings import SwiftSettings
from storage.swift.symlinks import Symlinks
from storage.swift.target import Level, Target
from storage.swift.writes import Writes

CONCURRENCY = 128
NESTED = "x-static-large-object-nested"
"""Key in system metadata: a segment is itself a static large object, or a symbolic link."""
_JSON = "application/json; charset=utf-8"


class BadSegmentsError(Exception):
    """A manifest cannot be stored, and the client must correct it.

    Attributes:
        errors: quoted paths, each with its problem.
    """

    def __init__(self, problems: Sequence[Problem]) -> None:
        super().__init__(f"{len(problems)} problems")
        self.errors = [
            (quote(problem.path, errors="surrogatepass"), problem.text) for problem in problems
        ]


class View(NamedTuple):
    """What a client sees of a static large object.

    Attributes:
        record: its record, with the size and ETag of what is shown.
        opening: opens the payload that is shown.
    """

    record: ObjectRecord
    opening: AbstractAsyncContextManager[Payload]


class Part(NamedTuple):
    """A part of a static large object that a request selects by number.

    Attributes:
        parts: how many parts there are.
        selection: the part's bytes; None if there is no such part.
    """

    parts: int
    selection: Selection | None


def without_static(record: ObjectRecord) -> ObjectRecord:
    """Return a record without the mark of a static large object."""
    system = {name: value for name, value in record.system.items() if name != STATIC_LARGE}
    return record._replace(system=system)


def asks_for_manifest(request: Request) -> bool:
    """Tell whether a request concerns the manifest itself, and not the joined segments."""
    return bool(request.query) and request.parameters.raw(b"multipart-manifest") == b"get"


class StaticLargeObjects:
    """Stores and returns manifests, and checks who may read the segments.

    Args:
        gate: checks the permission to read segments.
        links: resolves segments that are symbolic links.
        writes: stores the objects.
        settings: limits.
    """

    def __init__(
        self,
        engine: Engine,
        gate: Gate,
        links: Symlinks,
        writes: Writes,
        settings: SwiftSettings,
    ) -> None:
        self._engine = engine
        self._gate = gate
        self._links = links
        self._writes = writes
        self._segments_max = settings.slo_segments_max

    def check_count(self, pieces: Sequence[Piece]) -> None:
        """Refuse a manifest that has too many segments.

        Raises:
            SwiftError: 413.
        """
        if len(pieces) > SEGMENTS_MAX or sum(1 for one in pieces if one.path) > self._segments_max:
            text = f"Number of object-backed segments must be <= {self._segments_max}"
            raise SwiftError(413, text)

    async def store(
        self,
        caller: Caller,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        pieces: Sequence[Piece],
        *,
        etag: str | None,
        condition: Condition | None,
    ) -> ObjectRecord:
        """Store an object made of segments.

        Args:
            caller: must be allowed to read the segments.
            container: the container of the object; the segments are in the same account.
            pieces: the entries of the client's manifest.
            etag: the ETag that the object must have, or None.
            condition: see `storage.proxy.engine.Engine.put_object`.

        Raises:
            BadSegmentsError: a segment differs from its entry; nothing was stored.
            SwiftError: 422, the object has another ETag.
        """
        found = await self._find(caller, container.account, pieces)
        draft = Draft()
        for index, piece in enumerate(pieces):
            if not piece.path:
                draft.add_data(piece.data)
                continue
            record = found[piece.path]
            if isinstance(record, str):
                draft.problems.append(Problem(piece.path, record))
            else:
                is_last = index == len(pieces) - 1
                draft.add(piece, record, is_static=is_static(record), is_last=is_last)
        if draft.problems:
            raise BadSegmentsError(draft.problems)
        if etag is not None and etag != draft.etag:
            raise SwiftError(422)
        manifest = draft.finish()
        system = {key: value for key, value in attributes.system.items() if key != OBJECT_MANIFEST}
        system[STATIC_LARGE] = manifest_etag(manifest)
        is_linked = any(
            isinstance(record, ObjectRecord) and (record.container, record.name) != path
            for path, record in ((piece.place, found[piece.path]) for piece in pieces if piece.path)
        )
        if draft.is_nested or is_linked:
            system[NESTED] = "yes"
        return await self._writes.put_composite(
            container,
            name,
            attributes._replace(system=system),
            manifest,
            etag=draft.etag,
            condition=condition,
        )

    async def _find(
        self, caller: Caller, account: str, pieces: Sequence[Piece]
    ) -> dict[str, ObjectRecord | str]:
        """Return the requested objects by path, or the reason why one cannot be a segment.

        Raises:
            StoreError: the store is at fault, so the client should send the same manifest again.
        """
        places = {piece.path: piece.place for piece in pieces if piece.path}
        owned: dict[str, ContainerRecord] = {}

        async def find(path: str) -> ObjectRecord | str:
            target = Target(Level.OBJECT, account, *places[path])
            try:
                record = await self._find_one(caller, target, owned)
            except (SwiftError, StoreError) as error:
                status = response_of(error).status
                if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
                    raise
                return status_line(status)
            if record.account != account:
                return "Links to other accounts cannot be segments"
            if OBJECT_MANIFEST in record.system:
                return "Dynamic large objects cannot be segments"
            return record

        return dict(zip(places, await gather(find, places, CONCURRENCY), strict=True))

    async def _find_one(
        self, caller: Caller, target: Target, owned: dict[str, ContainerRecord]
    ) -> ObjectRecord:
        """Return an object that the caller may read; for a symbolic link, its target.

        Raises:
            SwiftError: 401, 403, 404, 409 or 412.
        """
        if not _is_name(target.container) or not _is_name(target.object):
            raise SwiftError(412)
        container = owned.get(target.container)
        if container is None:
            admission = await self._gate.admit(caller, target, Permission.READ)
            container = admission.record
            if container is None:
                raise SwiftError(404)
            if admission.covers_container:
                owned[target.container] = container
        record = await self._engine.object(container, target.object)
        if record is None:
            raise SwiftError(404)
        return (await self._links.resolve(caller, Found(container, record))).record

    async def manifest(self, container: ContainerRecord, record: ObjectRecord) -> Manifest:
        """Return the manifest of a static large object.

        Raises:
            PayloadLostError: no replica has an undamaged one.
            ObjectMissingError: it was replaced in the meantime.
        """
        manifest = await self._engine.manifest(container, record)
        if manifest is None:
            raise PayloadLostError(f"{record.name!r} has no manifest")
        return manifest

    async def show(
        self, request: Request, container: ContainerRecord, record: ObjectRecord
    ) -> View:
        """Return the manifest as an object, for `multipart-manifest=get`."""
        manifest = await self.manifest(container, record)
        is_raw = request.parameters.raw(b"format") == b"raw"
        body = raw_json(manifest) if is_raw else manifest_json(manifest)
        shown = record._replace(size_bytes=len(body), etag=record.system[STATIC_LARGE])
        shown = shown._replace(etag=md5(body)) if is_raw else shown._replace(content_type=_JSON)
        return View(shown, nullcontext(InlinePayload(body)))

    async def part(
        self, request: Request, container: ContainerRecord, record: ObjectRecord
    ) -> Part | None:
        """Return the part that a request selects, or None if it selects none.

        Raises:
            SwiftError: 400, the part number is invalid, or the request has a Range header, too.
        """
        if not request.query or b"part-number" not in request.parameters:
            return None
        text = request.parameters.raw(b"part-number")
        if not text.isdigit() or not text.strip(b"0"):
            raise refuse("Part number must be an integer greater than 0")
        if b"range" in request.headers:
            raise refuse("Range requests are not supported with part number queries")
        manifest = await self.manifest(container, record)
        place = manifest.part(int(text[-18:]))
        count = parts_count(manifest)
        if place is None or len(text) > 18 or not count:
            return Part(count, None)
        header = (b"Content-Range", content_range(place, record.size_bytes))
        length_bytes = place[1] - place[0]
        return Part(
            count,
            Selection(206, length_bytes, encode(record.content_type), (header,), place),
        )

    async def check_readable(
        self,
        caller: Caller,
        container: ContainerRecord,
        record: ObjectRecord,
        selection: Selection,
    ) -> None:
        """Refuse a caller who may not read the segments that a selection needs.

        Raises:
            SwiftError: 409, as in Swift.
        """
        spans = [selection.span] if selection.multipart is None else selection.multipart.spans
        try:
            for span in spans:
                await self._check_span(caller, container, record, span, 0)
        except (SwiftError, PayloadLostError) as error:
            raise SwiftError(409) from error

    async def _check_span(
        self,
        caller: Caller,
        container: ContainerRecord,
        record: ObjectRecord,
        span: Span,
        depth: int,
    ) -> None:
        if depth > NESTING_MAX:
            raise SwiftError(409)
        manifest = await self.manifest(container, record)
        is_nested = NESTED in record.system
        covered: set[str] = set()
        for segment, start, stop in manifest.spans(*span):
            if segment.is_inline or segment.container in covered:
                continue
            target = Target(Level.OBJECT, record.account, segment.container, segment.name)
            admission = await self._gate.admit(caller, target, Permission.READ)
            inside = admission.record
            if admission.covers_container and not is_nested:
                covered.add(segment.container)
            if is_nested and inside is not None:
                record_inside = await self._engine.object(inside, segment.name)
                if record_inside is None:
                    continue  # the error shows when the segment is read
                found = await self._links.resolve(caller, Found(inside, record_inside))
                if is_static(found.record):
                    await self._check_span(caller, *found, (start, stop), depth + 1)


def _is_name(text: str) -> bool:
    """Tell whether a text can be a name: UTF-8 without NUL."""
    try:
        return b"\0" not in text.encode()
    except UnicodeEncodeError:
        return False
