"""Copies objects within the store: COPY, and PUT with X-Copy-From.

Follows OpenStack Swift (`swift.common.middleware.copy`), with one difference: "If-None-Match: *"
applies to the destination, as for any other PUT, and not to the source.
"""

from __future__ import annotations

from contextlib import aclosing
from typing import NamedTuple

from atoll.world import World
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, UnavailableError
from storage.model.header_text import encode
from storage.model.link import is_link, is_static
from storage.model.object import NULL_VERSION, ObjectRecord
from storage.model.swift_times import http_date, whole_seconds
from storage.proxy.content.reading import ObjectContent
from storage.proxy.content.self_copy import StaleCopyError, guard_self_copy, is_at
from storage.proxy.engine import Condition
from storage.swift.access.authorization import Permission
from storage.swift.access.gate import Gate
from storage.swift.access.intents import GET_OBJECT, Intent, for_version, write_intent
from storage.swift.body import PayloadBody
from storage.swift.changes import copied_headers, new_attributes
from storage.swift.conditions import read_status, write_condition
from storage.swift.large_objects.dynamic_large import (
    check_manifest,
    without_manifest,
)
from storage.swift.large_objects.slo_manifest import parse_pieces, raw_json
from storage.swift.large_objects.static_large import asks_for_manifest
from storage.swift.metadata import MetadataRules, RequestHeaders
from storage.swift.objects import (
    LOOKS_MAX,
    Objects,
    announced_etag,
    created,
    metadata_headers,
    object_headers,
)
from storage.swift.request import Request, existing
from storage.swift.response import Header, Response, SwiftError, refuse
from storage.swift.selection import Selection, select_asked, unsatisfiable
from storage.swift.settings import SwiftSettings
from storage.swift.slo_upload import ManifestUploads
from storage.swift.symlinks import (
    copied_link_headers,
    link_headers,
    refuse_target,
)
from storage.swift.target import (
    Level,
    Target,
    parse_account_name,
    parse_object_path,
    quote_path,
)
from storage.swift.versions.versioning import asked_version, marked_deleted, new_version_headers

_IF_NONE_MATCH = b"if-none-match"


class _Address(NamedTuple):
    """The location of a source or a destination."""

    container: ContainerRecord
    name: str
    version: bytes | None = None


class Copies:
    """Handles copies.

    Args:
        gate: checks the permission for the location that is not in the request's path.
        uploads: stores manifests.
        rules: the limits of metadata.
        settings: limits.
        world: randomness.
    """

    def __init__(
        self,
        gate: Gate,
        objects: Objects,
        uploads: ManifestUploads,
        rules: MetadataRules,
        settings: SwiftSettings,
        world: World,
    ) -> None:
        self._gate = gate
        self._objects = objects
        self._uploads = uploads
        self._rules = rules
        self._size_bytes_max = settings.object_size_bytes_max
        self._random = world.random

    async def copy(self, request: Request) -> Response:
        """COPY: the path names the source, Destination the copy."""
        if not request.headers.get(b"destination"):
            raise SwiftError(412, "Destination header required")
        container = existing(request)
        version = asked_version(request, container, owner=request.is_owner)
        source = _Address(container, request.target.object, version)
        named = _named(request, "Destination", "Destination-Account")
        await self._look(request, source)  # report a missing source before missing permissions
        place = await self._place(request, named, Permission.WRITE, write_intent(request.headers))
        return await self._copy(request, source, place)

    async def create(self, request: Request) -> Response:
        """PUT with X-Copy-From: the path names the destination, X-Copy-From the source."""
        if request.headers.get(b"content-length", b"").lstrip(b"0"):
            raise refuse("Copy requests require a zero byte body")
        named = _named(request, "X-Copy-From", "X-Copy-From-Account")
        intent = for_version(request, GET_OBJECT)
        source = await self._place(request, named, Permission.READ, intent)
        _, is_owner = await self._gate.admit(request.caller, named, Permission.READ, intent)
        version = asked_version(request, source.container, owner=is_owner)
        source = source._replace(version=version)
        return await self._copy(request, source, _Address(existing(request), request.target.object))

    async def _place(
        self, request: Request, target: Target, permission: Permission, intent: Intent
    ) -> _Address:
        """Return the location that a header names, if the caller may use it.

        Raises:
            SwiftError: 401, 403, or 404 if there is no such container.
        """
        record, _ = await self._gate.admit(request.caller, target, permission, intent)
        if record is None:
            raise SwiftError(404)
        return _Address(record, target.object)

    async def _look(self, request: Request, source: _Address) -> ObjectContent:
        """Return the data at a location; see `Objects.content`."""
        content = await self._objects.content(request, *source)
        if content is None:
            raise SwiftError(404)
        if not content.named.is_data:
            raise marked_deleted(content.named)
        return content

    async def _copy(self, request: Request, source: _Address, place: _Address) -> Response:
        self._objects.check_new_name(place.name)
        check_manifest(request.headers)
        for _ in range(LOOKS_MAX):
            found = await self._look(request, source)
            try:
                response = await self._copy_found(request, source, found, place)
            except StaleCopyError:
                continue
            except ObjectMissingError:
                if is_at(found.named, place.container, place.name):
                    continue  # its manifest was replaced in the meantime
                raise
            if response is not None:
                return response
        raise UnavailableError(f"{source.name}: replaced again and again")

    async def _copy_found(
        self, request: Request, source: _Address, found: ObjectContent, place: _Address
    ) -> Response | None:
        """Make one attempt at a copy; return None if the data was replaced in the meantime."""
        record = found.record
        is_null = source.version == NULL_VERSION
        read = (found.named, record) if source.version is None or is_null else ()
        asked = write_condition(_on_place(request.headers))
        condition = guard_self_copy(
            place.container, place.name, read, asked, is_null_version=is_null
        )
        if is_link(record):
            return await self._copy_link(request, source, record, place, condition)
        if is_static(record) and asks_for_manifest(request):
            return await self._copy_manifest(request, source, found, place, condition)
        refuse_target(request.headers)
        shown = object_headers(record)
        status = read_status(_on_source(request.headers), record)
        if status is not None:
            return Response(status, shown)
        selection = await self._select(request, found.container, record)
        if selection is None:
            return unsatisfiable(record, shown)
        if is_static(record):
            await self._objects.static.check_readable(
                request.caller, found.container, record, selection
            )
        try:
            copy = await self._store(request.headers, found, selection, place, condition)
        except ObjectMissingError:
            return None
        return created(copy, *new_version_headers(copy), *_told(source, record, copy))

    async def _select(
        self, request: Request, container: ContainerRecord, record: ObjectRecord
    ) -> Selection | None:
        if is_static(record):
            part = await self._objects.static.part(request, container, record)
            if part is not None:
                return part.selection
        return select_asked(request.headers, record, self._random)

    async def _copy_manifest(
        self,
        request: Request,
        source: _Address,
        found: ObjectContent,
        place: _Address,
        condition: Condition | None,
    ) -> Response:
        """Store a copy of a static large object's manifest, checked for the new place and user."""
        container, record = found.container, found.record
        status = read_status(_on_source(request.headers), record)
        if status is not None:
            return Response(status, object_headers(record))
        manifest = await self._objects.static.manifest(container, record)
        pieces = parse_pieces(raw_json(manifest), (place.container.name, place.name))
        headers = copied_headers(request.headers, record, encode(record.content_type))
        response = await self._uploads.answer(
            request, place.container, place.name, pieces, headers, condition
        )
        return response._replace(headers=[*response.headers, *_told(source, record, record)])

    async def _copy_link(
        self,
        request: Request,
        source: _Address,
        record: ObjectRecord,
        place: _Address,
        condition: Condition | None,
    ) -> Response:
        """Store a copy of a symbolic link; without an account it refers to its new account."""
        status = read_status(_on_source(request.headers), record)
        if status is not None:
            return Response(status, object_headers(record) + link_headers(record))
        headers = copied_headers(request.headers, record, encode(record.content_type))
        headers = {**copied_link_headers(record), **headers}
        copy = await self._objects.create_link(
            request, place.container, place.name, headers, condition
        )
        return created(copy, *new_version_headers(copy), *_told(source, record, copy))

    async def _store(
        self,
        headers: RequestHeaders,
        original: ObjectContent,
        selection: Selection,
        place: _Address,
        condition: Condition | None,
    ) -> ObjectRecord:
        if selection.length_bytes > self._size_bytes_max:
            raise SwiftError(413)
        record = original.record if original.joined is None else without_manifest(original.record)
        merged = copied_headers(headers, record, selection.content_type)
        attributes = new_attributes(merged, place.name, self._rules, self._objects.now_s())
        md5 = original.md5 if selection.status == 200 else None
        async with (
            original.open() as payload,
            aclosing(selection.pieces(payload)) as pieces,
        ):
            return await self._objects.writes.put(
                place.container,
                place.name,
                attributes,
                PayloadBody(pieces),
                size_bytes=selection.length_bytes,
                etag=md5 or announced_etag(headers),
                condition=condition,
            )


def _named(request: Request, path_header: str, account_header: str) -> Target:
    """Return the object that two headers name; the default account is the one in the path."""
    account = request.target.account
    value = request.headers.get(account_header.lower().encode("ascii"))
    if value is not None:
        account = parse_account_name(value)
    path = request.headers[path_header.lower().encode("ascii")]
    return Target(Level.OBJECT, account, *parse_object_path(path_header, path))


def _on_source(headers: RequestHeaders) -> RequestHeaders:
    """Return the headers, with only the conditions on the source."""
    if headers.get(_IF_NONE_MATCH, b"").strip() != b"*":
        return headers
    return {name: value for name, value in headers.items() if name != _IF_NONE_MATCH}


def _on_place(headers: RequestHeaders) -> RequestHeaders:
    """Return the headers, with only the conditions on the destination."""
    value = headers.get(_IF_NONE_MATCH, b"")
    return {_IF_NONE_MATCH: value} if value.strip() == b"*" else {}


def _told(source: _Address, original: ObjectRecord, copy: ObjectRecord) -> list[Header]:
    """Return the headers that describe source and copy in the response."""
    return [
        (b"X-Copied-From-Account", quote_path(source.container.account)),
        (b"X-Copied-From", quote_path(source.container.name, source.name)),
        (b"X-Copied-From-Last-Modified", http_date(whole_seconds(original.modified))),
        *(
            header
            for header in metadata_headers(copy)
            if header[0].startswith((b"X-Object-Meta-", b"X-Delete-At"))
        ),
    ]
