"""A bucket's deletion that only a minority holds must not take an acknowledged object with it."""

import pytest
import trio

from storage.model.errors import ContainerMissingError, UnavailableError
from storage.model.mutation import Promise, PutContainer, Status
from storage.proxy.engine import Attributes
from tests.storage.memory_store import BytesBody, memory_store


async def commit(mutation, *replicas):
    for replica in replicas:
        (outcome,) = await replica.commit([mutation], 5)
        assert outcome.status == Status.ACCEPTED


@pytest.mark.xfail(reason="a voter lifts its ban for a record that only it holds")
async def test_an_object_survives_two_unfinished_rounds(autojump_clock):
    async with memory_store(devices=3, replicas=3) as memory:
        store, account, name = memory.store, memory.hasher("a"), memory.hasher("a", "c")
        await store.create_container("a", "c", {})
        bucket = await store.container("a", "c")
        first, second, third = (memory.devices[n].replica for n in memory.placement.container(name))

        deletion = memory.clock.now()
        await commit(Promise(name, deletion, True), first, second)
        tombstone = bucket._replace(deleted=deletion)
        await commit(PutContainer(account, name, tombstone, ballot=deletion), first)

        change = memory.clock.now()
        await commit(Promise(name, change, False), second, third)
        renewed = bucket._replace(changed=change)
        await commit(PutContainer(account, name, renewed, ballot=change), second)

        first.failed = "injected"
        try:
            await store.put_object(bucket, "o", Attributes("text/plain", {}, {}), BytesBody(b"x"))
        except (ContainerMissingError, UnavailableError):
            return  # a refusal loses nothing
        first.failed, second.failed = None, "injected"
        await trio.sleep(5)  # until no lease covers the bucket's record
        assert await store.container("a", "c") is not None
