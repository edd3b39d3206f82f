"""Moves all copies of the object c/o of a running cloud to the trash, as a bug would."""

import sys
from pathlib import Path

from storage.model.mutation import TrashObject
from storage.node.running import run_on_cloud


async def trash(running):
    store = running.node.store
    container = await store.container("AUTH_demo", "c")
    record, name = await store.object(container, "o"), store.records.writes.name(container, "o")
    for replica in running.node.replicas.values():
        await replica.take(
            [TrashObject(name.policy, name.hash, record.write_id, record.changed)], 30
        )


if __name__ == "__main__":
    run_on_cloud(Path(sys.argv[1]), trash)
