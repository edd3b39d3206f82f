"""Between audits, no process of a node reads the objects of an idle device."""

import random
from collections import Counter
from dataclasses import replace

import pytest
import trio

from storage.device.memory_index import MemorySnapshot
from storage.duties.duty import DUTIES
from storage.proxy.engine import Attributes, BytesBody
from storage.simulation import cluster as clusters
from storage.simulation import machine
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.faults import FaultInjector
from storage.simulation.seeded import run_seeded
from storage.writer import process

SHAPE = clusters.Shape(1, 3, 3, 1, coded=(2, 1))


async def fill(store):
    for name, policy in SHAPE.containers.items():
        await store.create_container(ACCOUNT, name, {}, policy)
        container = await store.container(ACCOUNT, name)
        for size_bytes in (10, 20_000, 300_000, 2_500_000):
            body = BytesBody(bytes(size_bytes))
            await store.put_object(container, str(size_bytes), Attributes("a/b", {}, {}), body)


@pytest.mark.long
def test_an_idle_device_is_read_only_by_its_audit(monkeypatch):
    settings = replace(clusters.SETTINGS[-1], audit_interval_s=86400)
    monkeypatch.setattr(clusters, "SETTINGS", (*clusters.SETTINGS[:-1], settings))
    monkeypatch.setattr(machine, "DUTIES", DUTIES)
    monkeypatch.setattr(process, "HOUSEKEEPING_INTERVAL_S", 0.5)
    faults = FaultInjector(random.Random(0), SHAPE.devices, lambda who, what: None)
    cluster = clusters.Cluster(SHAPE, random.Random(0), faults)
    operations, scan = Counter(), MemorySnapshot.scan

    def count_step(process, operation, path):
        if "payload" in path.parts or operation in ("write", "sync"):
            operations[process.name, operation] += 1

    def count_scan(snapshot, table, start):
        for entry in scan(snapshot, table, start):
            if table in ("objects", "fragments", "inline", "rows"):
                operations["scan", table] += 1
            yield entry

    faults.step = count_step
    monkeypatch.setattr(MemorySnapshot, "scan", count_scan)

    async def operations_within(seconds):
        operations.clear()
        await trio.sleep(seconds)
        return dict(operations)

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.run)
            await trio.sleep(3)
            await cluster.workers[0].call(fill)
            await trio.sleep(160)  # the first audit, and the search for what the writes left
            idle = await operations_within(65)
            cluster.let_pass(settings.audit_interval_s)
            audited = await operations_within(65)
            nursery.cancel_scope.cancel()
        return idle, audited

    monkeypatch.setattr("storage.auditor.duty.REST_S_MAX", 1)
    idle, audited = run_seeded(0, main)
    assert idle == {}
    assert audited["keeper-0", "read"]
    assert audited["scan", "objects"]
