"""Containers as static web sites: index pages, listings and error pages.

Follows OpenStack Swift (`swift.common.middleware.staticweb`). It applies to readers without a
token, with a temporary URL, or with the header `X-Web-Mode: true`. It changes what is shown, but
never who may see it: if another page is shown instead, the reader needs permission for that page.
"""

from __future__ import annotations

from storage.model.container import ContainerRecord
from storage.model.header_text import is_true
from storage.model.listing import Query
from storage.proxy.engine import Engine
from storage.swift.access.authorization import Permission
from storage.swift.access.gate import Gate
from storage.swift.base_url import base_url
from storage.swift.containers import Containers
from storage.swift.objects import Objects
from storage.swift.request import Request, existing
from storage.swift.response import HTML, Response, SwiftError, page
from storage.swift.settings import SwiftSettings
from storage.swift.target import Level, Target, challenge, decode_path
from storage.swift.web.listing import write_disabled, write_listing
from storage.swift.web.site import WebSite, site_of

_WEB_MODE = b"x-web-mode"


def may_browse(request: Request) -> bool:
    """Tell whether a request comes from a reader of a web site."""
    if request.identity is not None and _WEB_MODE not in request.headers:
        return False  # checked first, because it is true for most requests
    if request.method not in ("GET", "HEAD") or request.target.level is Level.ACCOUNT:
        return False
    return request.identity is None or is_true(request.headers.get(_WEB_MODE))


class StaticWeb:
    """Shows containers as web sites.

    Args:
        gate: checks the reader's permissions.
        settings: limits.
    """

    def __init__(
        self,
        engine: Engine,
        gate: Gate,
        containers: Containers,
        objects: Objects,
        settings: SwiftSettings,
    ) -> None:
        self._engine = engine
        self._gate = gate
        self._containers = containers
        self._objects = objects
        self._settings = settings

    async def read(self, request: Request) -> Response | None:
        """GET and HEAD of a container or object, by an admitted reader of a web site.

        Raises:
            SwiftError: the same errors as without a site.
        """
        site = site_of(request.record.values) if request.record is not None else WebSite()
        if request.target.level is Level.OBJECT:
            return await self._object(request, site)
        return await self._container(request, site)

    async def refuse(self, request: Request, refusal: SwiftError) -> Response | None:
        """Answer a refused reader with the site's own error page, if it has one.

        Raises:
            SwiftError: the original refusal, if there is no such page.
        """
        record = await self._gate.container(request.target)
        if record is None or request.target.level is Level.OBJECT:
            raise refusal
        return await self._error(request, record, site_of(record.values), refusal)

    async def _container(self, request: Request, site: WebSite) -> Response | None:
        if not site.is_site:
            if request.signed_url is not None:
                raise SwiftError(401, "401 Unauthorized: Temp URL invalid\n")
            if is_true(request.headers.get(_WEB_MODE)):
                raise SwiftError(404)
            return await self._containers.read(request)
        if not request.path.endswith(b"/"):
            return self._redirect(request)
        if site.index:
            try:
                return await self._object_in_place(request, site.index)
            except SwiftError as error:
                if error.response.status != 404:
                    return await self._error(request, existing(request), site, error)
        return await self._listing(request, site, "")

    async def _object(self, request: Request, site: WebSite) -> Response | None:
        """Return an object; if it does not exist, the index or listing of the directory."""
        name = request.target.object
        try:
            record = await self._objects.find(existing(request), name) if site.is_site else None
            if record is None or not site.is_directory(record):
                return await self._objects.read(request)
        except SwiftError as error:
            if error.response.status != 404 or not site.is_site:
                raise
        is_directory = name.endswith("/")
        if site.index:
            index = f"{name}{'' if is_directory else '/'}{site.index}"
            if is_directory:
                try:
                    return await self._object_in_place(request, index)
                except SwiftError as error:
                    if error.response.status != 404:
                        raise
            elif await self._objects.find(existing(request), index) is not None:
                return self._redirect(request)
        if is_directory:
            return await self._listing(request, site, name)
        below = Query(limit=1, prefix=f"{name}/", delimiter="/")
        if await self._is_listed(request) and await self._engine.list_objects(
            existing(request), below
        ):
            return self._redirect(request)
        return await self._error(request, existing(request), site, SwiftError(404))

    async def _object_in_place(self, request: Request, name: str) -> Response | None:
        """Answer with another object of the container.

        Raises:
            SwiftError: 401 or 403, the reader may not see it; 404; or another error of reading.
        """
        target = request.target._replace(level=Level.OBJECT, object=name)
        await self._gate.admit(request.caller, target, Permission.READ)
        earlier, request.target = request.target, target
        try:
            return await self._objects.read(request)
        finally:
            request.target = earlier

    async def _listing(self, request: Request, site: WebSite, prefix: str) -> Response | None:
        """Answer with a directory's listing, or with an error page if listings are disabled."""
        record = existing(request)
        label = decode_path(request.path)
        if site.listings_label:
            label = f"{site.listings_label}/{prefix}"
        if not site.has_listings:
            told = Response(404, [HTML], write_disabled(site, label, prefix))
            return await self._error(request, record, site, SwiftError(404), told)
        try:
            await self._gate.admit(request.caller, _container_of(request.target), Permission.READ)
        except SwiftError as refusal:
            return await self._error(request, record, site, refusal)
        query = Query(limit=self._settings.listing_entries_max, prefix=prefix, delimiter="/")
        entries = await self._engine.list_objects(record, query)
        if prefix and not entries:
            return await self._error(request, record, site, SwiftError(404))
        signed, link_query, top = request.signed_url, "", ""
        if signed is not None:
            signed.is_inline = True  # browsers should display generated pages, not save them
            link_query, top = signed.link_query, signed.link_prefix
        return Response(200, [HTML], write_listing(site, label, prefix, entries, link_query, top))

    async def _is_listed(self, request: Request) -> bool:
        """Tell whether the reader may list the container."""
        try:
            await self._gate.admit(request.caller, _container_of(request.target), Permission.READ)
        except SwiftError:
            return False
        return True

    async def _error(
        self,
        request: Request,
        record: ContainerRecord,
        site: WebSite,
        error: SwiftError,
        told: Response | None = None,
    ) -> Response | None:
        """Answer with the site's own page for an error, if there is one that the reader may see.

        Args:
            request: the request to answer.
            error: the error.
            told: the response if the site has no such page; by default, the error is raised.

        Raises:
            SwiftError: the error.
        """
        status = error.response.status
        name = f"{status}{site.error}"
        target = request.target._replace(level=Level.OBJECT, object=name)
        try:
            if site.error:
                await self._gate.admit(request.caller, target, Permission.READ)
                more = [challenge(request.path)] if status == 401 else []
                if await self._objects.read_as(request, record, name, status, *more):
                    return None
        except SwiftError:
            pass  # if the error page itself cannot be read, the original error counts
        if told is None:
            raise error
        return told

    def _redirect(self, request: Request) -> Response:
        """Redirect the reader to the directory's URL with a slash, so that relative links work."""
        url = base_url(request, self._settings.storage_url).encode("latin-1")
        return page(301, (b"Location", url + request.raw_path + b"/"))


def _container_of(target: Target) -> Target:
    return target._replace(level=Level.CONTAINER, object="")
