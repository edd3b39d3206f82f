"""The real store adopts files only when that is safe."""

import pytest
from blake3 import blake3

from storage.model.features import ADOPTED_SEGMENTS
from storage.proxy.objects.adoption import ExistingPayload
from storage.simulation.adoptions import write_payload
from storage.volume.errors import UnreachableError
from storage.volume.hosting.objects import StoreObjects
from tests.storage.volume.test_membership import simulate

pytestmark = pytest.mark.slow
DATA = b"data" * 5000


def test_no_device_adopts_until_the_upgrade_is_finished(monkeypatch):
    async def story(_machine, worker, _registers):
        objects, gate = StoreObjects(worker.node, "segments"), type(worker.node.store.features)
        assert len(objects.adopters("name")) == 3
        monkeypatch.setattr(gate, "is_active", lambda _, feature: feature != ADOPTED_SEGMENTS)
        assert not objects.adopters("name")

    simulate(story)


def test_an_adoption_needs_a_verified_majority_and_the_right_etag():
    async def story(_machine, worker, _registers):
        async def publish(*identity):
            return {n: await write_payload(replicas[n], DATA, *identity) for n in (0, 1)}

        objects = StoreObjects(worker.node, "segments")
        replicas = worker.node.store.records.context.voters.replicas
        payload = ExistingPayload(len(DATA), blake3(DATA).digest(), publish, [1])
        with pytest.raises(UnreachableError, match="verified"):
            await objects.adopt("name", payload._replace(unverified=[0, 1]), None)
        assert await objects.adopt("name", payload, None)
        assert not await objects.adopt("name", payload, None)
        assert await (await objects.find("name")).read(0, len(DATA)) == DATA

    simulate(story)
