"""What the front serves reaches the totals that metering reads."""

from types import SimpleNamespace

import pytest

from atoll.config import load_config
from atoll.object_store import Transfer
from atoll.roles import RoleContext
from storage.processes.worker import _Observer
from storage.services.opening import Accounts
from storage.services.served import ServedRequests
from tests.native_reads.in_process import heads, number_of, read, running_worker
from tests.storage.node.native_nodes import WORLD

pytestmark = pytest.mark.slow


async def test_native_reads_are_metered_once_for_the_buckets_account(tmp_path):
    async def engine():
        return node.store

    async def call(request):
        sock = worker.connect()
        sock.send(request)
        assert number_of(*await heads(sock))

    async def metered():
        observer.status()
        await served.write()
        return await Accounts(engine, epochs=node.epochs).transfers()

    async with running_worker(tmp_path) as worker:
        node, served = worker.member.node, ServedRequests(worker.member.store, "worker")
        context = RoleContext(config=load_config(None), data=tmp_path, world=WORLD, name="worker")
        observer = _Observer(context, None, served, node, None, SimpleNamespace(shed_count=0), None)
        observer.native = worker.grants
        await call(read("a", method="GET"))
        await call(read("b", method="HEAD"))
        await call(read("b", method="GET")[:-2] + b"Range: bytes=1-2\r\n\r\n")
        await call(read("b", method="GET")[:-2] + b"If-None-Match: *\r\n\r\n")
        assert await metered() == {"test": Transfer(4, 0, len(b"small") + 2)}

        grant = worker.grant("c")
        await call(read("c", method="GET"))
        worker.grants.remove(grant)  # before its counts were collected
        for _ in range(2):
            assert await metered() == {"test": Transfer(5, 0, 2 * len(b"small") + 2)}
