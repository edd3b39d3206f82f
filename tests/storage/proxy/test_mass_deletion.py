"""Many objects deleted at once: each has the outcome that it would have had alone."""

from __future__ import annotations

import pytest

from storage.model.errors import LockedError, ObjectMissingError, StoreError
from storage.model.listing import Query
from storage.model.lock import HOLD
from storage.proxy.engine import Attributes, Deletion
from storage.proxy.objects.mass_deletion import SENT_TOGETHER
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.stored_payloads import stored_names

PLAIN = Attributes("text/plain", {}, {})
HELD = Attributes("text/plain", {}, {HOLD: "ON"})
SIZES = (1, 5000)  # in the index, and in a file


@pytest.mark.parametrize(("devices", "replicas"), [(1, 1), (3, 1), (3, 3)])
async def test_each_has_its_own_outcome(devices: int, replicas: int) -> None:
    async with memory_store(devices=devices, replicas=replicas) as memory:
        store = memory.store
        await store.create_container("a", "c", {})
        container = await store.container("a", "c")
        assert container is not None
        names = [f"o{number}" for number in range(SENT_TOGETHER + 20)]
        for number, name in enumerate(names):
            await store.put_object(container, name, PLAIN, BytesBody(bytes(SIZES[number % 2])))
        await store.put_object(container, "held", HELD, BytesBody(b"x"))
        asked = [*names, "held", "missing", names[0], names[-1]]
        outcomes = await store.delete_objects(container, asked)
        assert len(outcomes) == len(asked)
        for name, outcome in zip(names[1:-1], outcomes[1:], strict=False):
            assert isinstance(outcome, Deletion)
            assert outcome.removed is not None
            assert outcome.removed.name == name
        *_, held, missing, first, last = outcomes
        assert isinstance(held, LockedError)
        assert isinstance(missing, ObjectMissingError)
        for twice in ((outcomes[0], first), (outcomes[len(names) - 1], last)):
            assert sum(isinstance(one, ObjectMissingError) for one in twice) == 1
            assert sum(isinstance(one, Deletion) for one in twice) == 1
        assert [one.name for one in await store.list_objects(container, Query())] == ["held"]
        assert (await store.counters(container)).objects == 1
        assert not stored_names(memory)


async def test_without_a_device_nothing_is_deleted() -> None:
    async with memory_store() as memory:
        store = memory.store
        await store.create_container("a", "c", {})
        container = await store.container("a", "c")
        assert container is not None
        for name in ("o", "p"):
            await store.put_object(container, name, PLAIN, BytesBody(b"x"))
        memory.devices[0].replica.failed = "it is gone"
        outcomes = await store.delete_objects(container, ["o", "p"])
        assert all(isinstance(one, StoreError) for one in outcomes)
        memory.devices[0].replica.failed = None
        assert len(await store.list_objects(container, Query())) == 2
