"""Images that stay on somebody's web server. Their names are URLs."""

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
        """Refuse."""
        raise ForbiddenError("A web server is read-only.")

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass on a range."""
        try:
            await self._web.fetch(name, sink, start, stop)
        except RefusedAddressError as error:  # the rules have changed, or the name's addresses
            raise UnavailableError(str(error)) from error

    async def delete(self, _name: str) -> None:
        """Leave the file to its owner."""
        await trio.lowlevel.checkpoint()
