"""A master key outlives the wrongly deleted records that need it."""

import pytest
import trio

from atoll.errors import OperatorError
from storage.auditor.trash_review import TrashReview
from storage.model.errors import UnavailableError
from storage.model.mutation import TrashObject
from storage.processes.keeper import Keeper
from storage.proxy.trash.evidence import Evidence
from storage.replica import reads
from storage.simulation import run
from storage.simulation.cluster import Shape
from storage.simulation.master_keys import ACCOUNT, MasterKeys
from storage.simulation.scenarios import shaped


async def fail(*_, **__):
    raise UnavailableError("1 of 3 replicas")


async def trash_tenant(node):
    for bucket in ("keys-plain", "keys-versioned"):
        container = await node.store.container(ACCOUNT, bucket)
        for key in "bc":  # the tenant no longer touches these
            name = node.store.records.writes.name(container, key)
            for replica in node.replicas.values():
                for one in await replica.read(reads.RECORDS, name.prefix):
                    trash = TrashObject(name.policy, name.hash, one.write_id, one.changed)
                    await replica.take([trash] * one.is_visible, 5)


@pytest.mark.slow
def test_a_key_is_retired_only_after_the_trash_was_checked(monkeypatch):
    class AfterWrongDeletion(MasterKeys):
        async def perform(self):
            pass

        async def finish(self):  # after the faults, which cause other refusals
            await self._in_time(super().perform)

        async def _retire(self, rotation):
            node = rotation.running.node
            await trash_tenant(node)
            with monkeypatch.context() as outage:
                outage.setattr(Evidence, "find_gap", fail)
                assert (await rotation.rewrap()).gaps
                with pytest.raises(OperatorError, match="trash"):
                    await rotation.retire(preview=False)
            await super()._retire(rotation)

    monkeypatch.setattr(TrashReview, "run_once", lambda _: trio.sleep_forever())
    monkeypatch.setattr(Keeper, "audit_listings", lambda _: trio.sleep_forever())
    monkeypatch.setattr(run, "ACTIVITIES", (AfterWrongDeletion,))
    with shaped(Shape(1, 1, 1, 1)).applied():
        report = run.simulate(4, 20)
    assert not report.violation
    assert report.outcomes["master key: retired"]
