"""Accepts what other clusters send: checks the signature, and never replaces newer data."""

from __future__ import annotations

import json

from storage.auth.authenticator import Identity
from storage.model.container import ContainerRecord
from storage.model.errors import PreconditionFailedError
from storage.model.header_text import decode, is_true
from storage.model.object import NULL_VERSION, WRITTEN_ELSEWHERE, ObjectRecord
from storage.model.timestamp import Timestamp
from storage.proxy.earlier_writes import list_current
from storage.proxy.engine import BytesBody, Engine, Versioning
from storage.proxy.registers.reachable import for_reader
from storage.s3.attributes.versions import versioning_of
from storage.swift.body import RequestBody, declared_length
from storage.swift.changes import new_attributes
from storage.swift.large_objects.slo_manifest import parse_pieces
from storage.swift.large_objects.static_large import BadSegmentsError
from storage.swift.metadata import MetadataRules
from storage.swift.objects import Objects, announced_etag, created
from storage.swift.request import Request, existing
from storage.swift.response import PLAIN, Response, SwiftError, page
from storage.swift.settings import SwiftSettings
from storage.swift.symlinks import TARGET_HEADER
from storage.swift.sync.moments import is_as_new, older_than, parse_moment
from storage.swift.sync.realms import AUTH_HEADER, SYNC_KEY, Realms
from storage.swift.target import Level, parse_target, quote_path

_REFUSAL = "X-Container-Sync-Auth header not valid; contact cluster operator for support."
_NEVER_S = 2**63
_RAW_KEYS = {"name": "path", "bytes": "size_bytes", "hash": "etag"}
_KEPT_KEYS = ("range", "data")


class Receiver:
    """Stores what other clusters send.

    Args:
        rules: the limits of metadata.
        settings: limits.
        realms: the realms that this cluster belongs to.
    """

    def __init__(
        self,
        engine: Engine,
        objects: Objects,
        rules: MetadataRules,
        settings: SwiftSettings,
        realms: Realms,
    ) -> None:
        self._engine = engine
        self._objects = objects
        self._rules = rules
        self._settings = settings
        self._realms = realms

    async def identify(self, request: Request) -> None:
        """Give a request the rights of the container's owner if a cluster of a realm signed it.

        Raises:
            SwiftError: 401.
        """
        for_reader.set(False)  # the sender skips a write because of what its HEAD finds
        target = parse_target(request.path)
        container = None
        if target.level is not Level.ACCOUNT:
            container = await self._engine.container(target.account, target.container)
        version = request.path.split(b"/", 2)[1].decode("latin-1")
        names = [name for name in target[1:] if name]
        is_signed = container is not None and self._realms.is_signed(
            decode(request.headers[AUTH_HEADER]),
            request.method,
            "/" + quote_path(version, *names).decode("ascii"),
            decode(request.headers.get(b"x-timestamp", b"0")),
            container.values.get(SYNC_KEY, ""),
        )
        if not is_signed:
            scheme = b'SwiftContainerSync realm="%b"' % quote_path(target.account)
            header = (b"Www-Authenticate", scheme)
            raise SwiftError(401, _REFUSAL, header, content_type=PLAIN)
        request.is_synced = True
        groups = frozenset((target.account,))
        request.identity = Identity(
            "container-sync", target.account, groups, False, False, _NEVER_S
        )

    async def write(self, request: Request) -> Response:
        """PUT and DELETE: store the change, unless the existing data is as new or newer."""
        container, name = existing(request), request.target.object
        moment = parse_moment(decode(request.headers.get(b"x-timestamp", b"")))
        if moment is None:
            raise SwiftError(400, "Missing or bad X-Timestamp header", content_type=PLAIN)
        held = await self._engine.trace_object(container, name, NULL_VERSION)
        if versioning_of(container) is not Versioning.OFF:
            held = await self._engine.current_version(container, name) or held
        is_stale = is_as_new(held, moment)
        if request.method == "DELETE":
            return await self._delete(container, name, moment, is_stale=is_stale)
        self._objects.check_new_name(name)
        limit = self._settings.object_size_bytes_max
        length_bytes = declared_length(request.headers, limit)
        body = RequestBody(request.receive, length_bytes, limit)
        try:
            if is_stale:
                raise PreconditionFailedError(name)
            return created(await self._store(request, container, name, body, length_bytes, moment))
        except PreconditionFailedError:
            while await body.receive():
                pass  # some clients read no answer before they have sent everything
            await list_current(self._engine, container, name)
            return page(202)

    async def confirm(self, request: Request) -> None:
        """List the object that a HEAD has found, because its sender will then skip the PUT."""
        await list_current(self._engine, existing(request), request.target.object)

    async def _delete(
        self, container: ContainerRecord, name: str, moment: Timestamp, *, is_stale: bool
    ) -> Response:
        if is_stale:
            return page(409)
        try:
            await self._objects.writes.delete(
                container, name, older_than(moment), marked={WRITTEN_ELSEWHERE: moment.hex()}
            )
        except PreconditionFailedError:
            return page(409)
        return page(204)

    async def _store(
        self,
        request: Request,
        container: ContainerRecord,
        name: str,
        body: RequestBody,
        length_bytes: int | None,
        moment: Timestamp,
    ) -> ObjectRecord:
        headers, condition = request.headers, older_than(moment)
        attributes = new_attributes(headers, name, self._rules, self._objects.now_s())
        marked = {**attributes.system, WRITTEN_ELSEWHERE: moment.hex()}
        if is_true(headers.get(b"x-static-large-object")):
            manifest = await _read(body, self._settings.slo_manifest_bytes_max)
            pieces = parse_pieces(_as_given(manifest), (container.name, name))
            try:
                return await self._objects.static.store(
                    request.caller,
                    container,
                    name,
                    attributes._replace(system=marked),
                    pieces,
                    etag=None,
                    condition=condition,
                )
            except BadSegmentsError as error:
                raise SwiftError(409, "The segments are not here", content_type=PLAIN) from error
        if TARGET_HEADER in headers:
            _, link = await self._objects.links.read(request.caller, container, name, headers)
            return await self._objects.writes.put(
                container,
                name,
                attributes._replace(system={**marked, **link}),
                BytesBody(),
                size_bytes=0,
                condition=condition,
            )
        return await self._objects.writes.put(
            container,
            name,
            attributes._replace(system=marked),
            body,
            size_bytes=length_bytes,
            etag=announced_etag(headers),
            condition=condition,
        )


async def _read(body: RequestBody, size_bytes_max: int) -> bytes:
    """Read a complete manifest.

    Raises:
        SwiftError: 413.
    """
    data = bytearray()
    while piece := await body.receive():
        data += piece
        if len(data) > size_bytes_max:
            raise SwiftError(413)
    return bytes(data)


def _as_given(shown: bytes) -> bytes:
    """Convert a manifest from the form of `multipart-manifest=get` to the form that clients send.

    Raises:
        SwiftError: 400, it is not a manifest.
    """
    try:
        entries = [
            {
                _RAW_KEYS.get(key, key): value
                for key, value in entry.items()
                if key in _RAW_KEYS or key in _KEPT_KEYS
            }
            for entry in json.loads(shown)
        ]
    except (ValueError, TypeError, AttributeError, RecursionError):
        raise SwiftError(400, "Manifest must be valid JSON.\n") from None
    return json.dumps(entries).encode("ascii")
