"""An import does not believe a minority of a source whose policy prefers availability."""

import trio

from storage.importer.source import Scan
from storage.importer.swift_source import SwiftSource
from storage.proxy.registers.reachable import for_reader
from tests.storage.importer import test_import_swift_source as canned
from tests.storage.importer.migration import migration
from tests.storage.minority import AVAILABLE, only_dead
from tests.storage.swift.swift_harness import swift_api


async def test_a_copy_is_kept_although_a_lone_replica_lacks_the_object(autojump_clock):
    for_reader.set(True)  # as a worker of the source does
    async with migration(source_store=AVAILABLE) as both:
        await both.create()
        await trio.sleep(2)
        only_dead(both.source, 0)
        await both.old.put("a")
        await both.run()
        await both.start(deletes=True)
        only_dead(both.source, 1, 2)
        await trio.sleep(1)
        assert (await both.copy()).state == "incomplete"
        assert await both.new.get("a") == b"data"
        only_dead(both.source)
        assert (await both.run(deletes=True)).state == "complete"
        assert await both.new.get("a") == b"data"


async def test_swift_refuses_the_importers_listing_without_a_majority(nursery, autojump_clock):
    requests = []
    world = await canned.serve(nursery, lambda request: requests.append(request) or (200, []))
    await SwiftSource(world, canned.ADDRESS, "right").page("c", Scan(False), 10, {})
    lines = (line.split(": ") for line in requests[0].decode().lower().strip().split("\r\n")[1:])
    headers = {name: value for name, value in lines if name not in ("host", "x-auth-token")}
    async with swift_api(**AVAILABLE) as swift:
        client = swift.clients["test:tester"]
        await client("PUT", "c")
        only_dead(swift, 1, 2)
        for_reader.set(True)
        assert (await client.request("GET", "/v1/AUTH_test/c")).status == 204
        assert (await client.request("GET", "/v1/AUTH_test/c", headers)).status == 503
