"""Sites in memory, each with its own secret and master keys, that call each other over HTTP."""

from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import trio

from storage.node.site_record import SiteGuard
from storage.sites.operations import Operations
from storage.sites.primary import Primary
from storage.sites.site import Site
from storage.sites.site_duty import SiteDuty
from tests.storage.importer.migration import Bucket
from tests.storage.s3.replication.replication_steps import serve
from tests.storage.s3.s3_harness import Answer, s3_api

VERSIONED = {"VersioningConfiguration": {"Status": "Enabled"}}


class MemorySite(Bucket):
    """A site with its keeper; also the client of its test bucket.

    Attributes:
        is_cut: whether its standby cannot reach it.
        calls: the operations that it has served.
    """

    def __init__(self, name, s3, nursery):
        super().__init__(s3.clients["test:tester"])
        self.name, self.s3, self.store = name, s3, s3.memory.store
        self.store.guard = SiteGuard(self.store).check
        self.users = {}
        self.indexes = [device.index for device in s3.memory.devices.values()]
        self.site = Site(self.store, name, name.encode() * 32, lambda: self.users)
        self.operations = Operations(self.site)
        self.is_cut, self.calls = False, []
        self._primary, self._nursery, self._keeper = Primary(self.site), nursery, trio.CancelScope()
        self._routes = set()
        self.restart_keeper()

    def restart_keeper(self, node_id="first"):
        async def run(scope):
            with scope:
                await self.duty.run()

        self._keeper.cancel()
        self._keeper = trio.CancelScope()
        self.duty = SiteDuty(self.site, node_id, partial(trio.sleep, 1), self.indexes)
        self._nursery.start_soon(run, self._keeper)

    def copy(self):
        """Return a snapshot of all disks."""
        memory = self.s3.memory
        return dict(memory.disk.files), [device.index.copy() for device in memory.devices.values()]

    async def restore(self, copy):
        """Put a snapshot back, and start again."""
        memory, (files, indexes) = self.s3.memory, copy
        self.stop_keeper()
        was_cut, self.is_cut = self.is_cut, True
        await trio.sleep(0.1)
        memory.disk.files.update(files)
        for device, index in zip(memory.devices.values(), indexes, strict=True):
            device.index.tables.update(index.copy().tables)
        await trio.sleep(2)  # until the engine's caches have expired
        self.is_cut = was_cut
        self.restart_keeper()

    def stop_keeper(self):
        self._keeper.cancel()

    async def examine(self, primary, token):
        if primary.name not in self._routes:
            self._routes.add(primary.name)
            route = SimpleNamespace(memory=self.s3.memory, send=primary.respond)
            self._nursery.start_soon(serve, route, f"{primary.name}:80")
            await trio.sleep(0.01)
        return await self.operations.examine(f"http://{primary.name}", "", token)

    async def follow(self, primary, *accounts):
        token = await primary.operations.invite(accounts)
        await self.operations.follow(await self.examine(primary, token))
        await self.catch_up()

    async def is_complete(self, within_s):
        now_ms = self.site.now_ms()
        with trio.move_on_after(within_s):
            return await self.operations.wait(lambda r: r.complete_ms > now_ms and not r.scan)
        return False

    async def catch_up(self):
        assert await self.is_complete(60), await self.operations.record()

    async def differences(self):
        reported = []
        await self.operations.verify(lambda subject, text: reported.append((subject.path, text)))
        return reported

    async def respond(self, method, path, _query, _headers, pieces):
        if self.is_cut:
            return Answer(503)
        self.calls.append(path.rpartition("/")[2])
        sent = {}

        async def receive():
            return {"type": "http.request", "body": b"".join(pieces)}

        async def send(message):
            sent.update(message)

        await self._primary({"method": method, "raw_path": path.encode()}, receive, send)
        return Answer(sent["status"], {}, sent["body"])


@asynccontextmanager
async def two_sites(seed=0, **store):
    async with (
        s3_api(seed=seed, secret=b"a" * 32, **store) as first,
        s3_api(seed=seed + 1000, secret=b"b" * 32, **store) as second,
        trio.open_nursery() as nursery,
    ):
        yield MemorySite("a", first, nursery), MemorySite("b", second, nursery)
        nursery.cancel_scope.cancel()
