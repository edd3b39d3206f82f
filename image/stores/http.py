"""A read-only store for images that stay on a web server. Their names are URLs."""

from __future__ import annotations

import trio

from atoll.failures import ForbiddenError, UnavailableError
from atoll.jobs.job import Sink
from image.stores.downloader import RefusedAddressError, Web
from image.stores.interface import Chunks


class HttpStore:
    """See `image.stores.interface.Store`."""

    def __init__(self, web: Web) -> None:
        self._web = web

    async def write(self, _name: str, _chunks: Chunks, _size_bytes: int | None) -> None:
        """Raise ForbiddenError."""
        raise ForbiddenError("A web server is read-only.")

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass a range to a sink."""
        try:
            await self._web.fetch(name, sink, start, stop)
        except RefusedAddressError as error:  # the rules or the host's addresses have changed
            raise UnavailableError(str(error)) from error

    async def delete(self, _name: str) -> None:
        """Do nothing: the file belongs to the web server."""
        await trio.lowlevel.checkpoint()
