"""A page of long names can exceed the largest message between nodes."""

from storage.model.listing import Query
from storage.model.row import Row
from storage.rpc.service import Export
from tests.storage.memory_store import memory_store
from tests.storage.rpc.replica_pair import DEVICE_ID, replica_pair


async def test_the_only_replica_lists_a_full_page_of_long_names(autojump_clock):
    names = [f"{number:01000}" for number in range(10_000)]
    async with memory_store() as env, replica_pair() as seen:
        await env.store.create_container("a", "c", {})
        container, replica = await env.store.container("a", "c"), env.devices[0].replica
        template = env.store.records.writes.target(container, "").rows.current(None, b"")
        row = Row(env.clock.now(), False, 1, 1)
        for at in range(0, len(names), 500):
            await replica.commit(
                [template._replace(name=one, row=row) for one in names[at:][:500]], 5
            )
        seen.exports[0] = Export(DEVICE_ID, replica)
        env.voters.replicas[0] = seen.remote
        entries = await env.store.list_objects(container, Query(limit=len(names)))
        assert [entry.name for entry in entries] == names
