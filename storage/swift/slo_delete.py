"""Deletes static large objects with all their segments: `multipart-manifest=delete`.

Follows OpenStack Swift (`swift.common.middleware.slo`): deletes the segments first, then the
manifests. With `async=yes` the segments only expire at once, and the keeper removes them later.
"""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from functools import partial
from typing import NamedTuple
from urllib.parse import quote

import trio

from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, StoreFullError
from storage.model.header_text import is_true
from storage.model.link import is_static
from storage.model.lock import protects
from storage.model.object import ObjectRecord
from storage.proxy.content.reading import Found
from storage.proxy.engine import Attributes, Engine
from storage.proxy.manifest import Manifest
from storage.swift.access.authorization import Permission
from storage.swift.access.gate import Gate
from storage.swift.access.intents import DELETE_OBJECT, EXPIRE_OBJECT, Intent, for_version
from storage.swift.bulk.delete import CONCURRENCY, MISSING, Sweep, new_report
from storage.swift.large_objects.slo_manifest import nested_places
from storage.swift.objects import Objects
from storage.swift.rate_limits import SwiftRateLimits
from storage.swift.report import Report
from storage.swift.request import Request, existing
from storage.swift.response import Response, SwiftError, page, refuse
from storage.swift.settings import SwiftSettings
from storage.swift.slow_answer import answer_slowly
from storage.swift.target import Level, Target
from storage.swift.versions.versioning import asked_version

_BUFFERED_TIMES_MAX = 10
_NOT_STATIC = "Not an SLO manifest"


class _ObjectPath(NamedTuple):
    """The location of an object in the account, and possibly a certain version of it."""

    container: str
    name: str
    version: bytes | None = None

    @property
    def path(self) -> str:
        """The path, in the form that bulk deletions use."""
        return f"/{self.container}/{self.name}"


class ManifestDeletions:
    """Handles `multipart-manifest=delete`.

    Args:
        gate: checks the permission for each object.
        rates: the rate limits, which apply to each object.
        settings: limits.
    """

    def __init__(
        self,
        engine: Engine,
        gate: Gate,
        objects: Objects,
        rates: SwiftRateLimits,
        settings: SwiftSettings,
    ) -> None:
        self._engine = engine
        self._gate = gate
        self._objects = objects
        self._rates = rates
        self._settings = settings

    async def delete(self, request: Request) -> Response | None:
        """DELETE: remove a manifest and all objects that it refers to."""
        if is_true(request.parameters.raw(b"async")):
            return await self._delete_later(request)
        await answer_slowly(request, new_report(), self._delete)
        return None

    async def _delete(self, request: Request, report: Report) -> None:
        writes = self._objects.writes
        sweep = Sweep(
            self._engine, writes, self._gate, self._rates, self._settings, request, report
        )
        segments, manifests = await self._collect(request, report)
        await sweep.run(place.path.encode() for place in segments)
        for place in manifests:  # the outermost manifest is the last one
            if place.version is None:
                await sweep.run([place.path.encode()])
            else:
                await sweep.count(place.path.encode(), partial(self._delete_one, request, place))
        sweep.conclude()

    async def _delete_one(self, request: Request, place: _ObjectPath) -> None:
        intent = DELETE_OBJECT if place.version is None else for_version(request, DELETE_OBJECT)
        container, _ = await self._admit(request, place, intent)
        if place.version is None:
            await self._objects.writes.delete(container, place.name)
        else:
            await self._engine.delete_version(container, place.name, place.version)

    async def _collect(
        self, request: Request, report: Report
    ) -> tuple[list[_ObjectPath], list[_ObjectPath]]:
        """Return the segments of an object, and all manifests that refer to them, inner ones first.

        Raises:
            SwiftError: 400, there are too many; 403, one of them is locked.
        """
        target = request.target
        version = None
        if request.record is not None:
            version = asked_version(request, request.record, owner=request.is_owner)
        waiting = deque([_ObjectPath(target.container, target.object, version)])
        segments: dict[_ObjectPath, None] = {}
        manifests: dict[_ObjectPath, None] = {}
        limit = self._settings.slo_segments_max * _BUFFERED_TIMES_MAX
        while waiting:
            if len(waiting) + len(segments) > limit:
                raise SwiftError(400, "Too many buffered slo segments to delete.")
            place = waiting.popleft()
            if place in manifests:
                continue
            found = await self._find(request, place)
            if found is None:
                report.counts[MISSING] += 1
                continue
            container, record = found
            if not is_static(record):
                report.errors.append((quote(place.path), _NOT_STATIC))
                continue
            self._check_lock(record)
            manifests[place] = None
            manifest = await self._objects.static.manifest(container, record)
            nested = {_ObjectPath(*one) for one in nested_places(manifest)}
            waiting.extend(nested)
            segments |= {one: None for one in _places(manifest) if one not in nested}
        return list(segments), list(reversed(manifests))

    def _check_lock(self, record: ObjectRecord) -> None:
        """Refuse to delete a locked object: deleting its segments would destroy its data.

        Raises:
            SwiftError: 403.
        """
        if protects(record.system, self._objects.now_s(), bypass_governance=False):
            raise refuse("Object lock protects this object, and so its segments.", 403)

    async def _find(self, request: Request, place: _ObjectPath) -> Found | None:
        target = Target(Level.OBJECT, request.target.account, place.container, place.name)
        container, _ = await self._gate.admit(request.caller, target, Permission.READ)
        if container is None:
            return None
        record = await self._objects.find(container, place.name, place.version)
        if record is None or not record.is_data:
            return None
        return await self._objects.links.resolve(request.caller, Found(container, record))

    async def _delete_later(self, request: Request) -> Response:
        """Let the segments expire now, and delete the manifest.

        Raises:
            SwiftError: 400, segments are in several containers or are large objects themselves;
                403, the object is locked.
        """
        container, name = existing(request), request.target.object
        version = asked_version(request, container, owner=request.is_owner)
        record = await self._objects.find(container, name, version)
        if record is None or not record.is_data:
            raise SwiftError(404, "SLO manifest not found")
        if not is_static(record):
            raise SwiftError(400, _NOT_STATIC)
        self._check_lock(record)
        manifest = await self._objects.static.manifest(container, record)
        places = _places(manifest)
        containers = sorted({place.container for place in places})
        if len(containers) > 1:
            names = ", ".join(f'"{quote(one)}"' for one in containers)
            text = f"All segments must be in one container. Found segments in {names}"
            raise SwiftError(400, text)
        if nested_places(manifest):
            raise SwiftError(400, "No segments may be large objects.")
        if containers:
            await self._expire(request, list(places))
        await self._delete_one(request, _ObjectPath(container.name, name, version))
        return page(204)

    async def _expire(self, request: Request, places: list[_ObjectPath]) -> None:
        now = str(int(self._objects.now_s()))
        container, covers_all = await self._admit(request, places[0], EXPIRE_OBJECT)
        waiting = iter(places)

        def expire(record: ObjectRecord) -> Attributes:
            system = {**record.system, "x-delete-at": now}
            return Attributes(record.content_type, record.metadata, system)

        async def expire_some() -> None:
            for place in waiting:
                try:
                    async with self._objects.writes.pacer:
                        await self._engine.amend_object(container, place.name, expire)
                except StoreFullError:  # full devices refuse a change, but not a deletion
                    with suppress(ObjectMissingError):
                        await self._delete_one(request, place)
                except ObjectMissingError:
                    continue

        if not covers_all:
            for place in places:
                await self._admit(request, place, EXPIRE_OBJECT)
        async with trio.open_nursery() as nursery:
            for _ in range(min(CONCURRENCY, len(places))):
                nursery.start_soon(expire_some)

    async def _admit(
        self, request: Request, place: _ObjectPath, intent: Intent
    ) -> tuple[ContainerRecord, bool]:
        target = Target(Level.OBJECT, request.target.account, place.container, place.name)
        admission = await self._gate.admit(request.caller, target, Permission.WRITE, intent)
        if admission.record is None:
            raise SwiftError(404)
        return admission.record, admission.covers_container


def _places(manifest: Manifest) -> dict[_ObjectPath, None]:
    """Return the locations of the objects in a manifest, in order and without duplicates."""
    return {
        _ObjectPath(segment.container, segment.name): None
        for segment in manifest.segments
        if not segment.is_inline
    }
