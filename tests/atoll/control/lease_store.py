"""As much of a store as the lease needs, with a link for each node that can fail."""

from contextlib import asynccontextmanager
from hashlib import md5

import trio

from atoll.failures import NotFoundError, UnavailableError
from atoll.object_store import ConditionError, OpenObject, StoredObject, once


class Link:
    """One node's way to a store that holds one object.

    Attributes:
        state: "up"; "down" refuses, "silent" hangs, and "deaf" writes but loses the response.
    """

    def __init__(self, store: list[bytes]) -> None:
        self.state, self.delay_s, self._store = "up", 0.01, store

    @asynccontextmanager
    async def read(self, _container, name):
        await self._travel()
        about, data = self._about(), self._store[-1:]
        await self._travel(is_response=True)
        if about is None:
            raise NotFoundError("object", name)
        yield OpenObject(about, once(data[0]))

    async def write(self, _container, _name, chunks, *, condition):
        data = b"".join([chunk async for chunk in chunks])
        await self._travel()
        if not condition(self._about()):
            raise ConditionError("the lease has changed")
        self._store.append(data)
        about = self._about()
        await self._travel(is_response=True)
        return about

    async def _travel(self, *, is_response=False):
        await trio.sleep(self.delay_s)
        if self.state == "silent":
            await trio.sleep_forever()
        if self.state == "down" or (self.state == "deaf" and is_response):
            raise UnavailableError("No quorum.")

    def _about(self):
        if not self._store:
            return None
        etag = md5(self._store[-1], usedforsecurity=False).hexdigest()
        return StoredObject(name="", size_bytes=0, etag=etag, content_type="", modified_s=0)
