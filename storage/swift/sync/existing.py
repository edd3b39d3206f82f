"""Sends what is still waiting: the contents of newly synchronized containers, and refused objects.

A reconciler. The list of what is waiting is stored in the system's own account, with the progress
for each container. So a keeper that restarts continues where it was, unless a client has
repeated or changed the container's settings since.
"""

from __future__ import annotations

from collections import Counter
from contextlib import aclosing

from atoll.log import get_logger
from storage.duties.failures import isolate
from storage.model.container import SYNC_TO, ContainerRecord
from storage.model.listing import Query
from storage.proxy.engine import Engine
from storage.s3.events.task import (
    TaskBlockedError,
    TaskFailedError,
    TaskHopelessError,
    TaskRefusedError,
    isolate_task,
)
from storage.swift.sync.notes import PAGE, Note, advance, note, settle, waiting
from storage.swift.sync.sending import (
    ContainerRefusedError,
    Synchronizer,
    TargetMissingError,
)

FAILURES_MAX = 16
"""After this many failures, the rest of a container waits for the next round."""
log = get_logger(part="synchronization")


async def send_existing(engine: Engine, synchronizer: Synchronizer) -> int:
    """Send everything that is waiting; return how many objects were examined.

    On cancel: the next round continues.
    """
    count = 0
    failures: Counter[tuple[str, str]] = Counter()
    async with aclosing(waiting(engine)) as notes:
        async for one in notes:
            place = one.account, one.container
            with isolate(f"container {one.account}/{one.container}"):
                container = await engine.container(*place)
                is_kept = container is not None and bool(container.values.get(SYNC_TO))
                if container is not None and is_kept:
                    if failures[place] >= FAILURES_MAX or not synchronizer.destination(container):
                        continue
                    try:
                        count += await _send(engine, synchronizer, container, one)
                    except TaskFailedError as error:
                        log.warning(
                            "container sync failed; will retry",
                            container=one.container,
                            reason=str(error),
                        )
                        failures[place] += _weight(error)
                else:
                    await settle(engine, one)
    return count


async def _send(
    engine: Engine, synchronizer: Synchronizer, container: ContainerRecord, one: Note
) -> int:
    """Send one object, or all objects of a container, and settle the note; return how many.

    Raises:
        TaskFailedError: the other cluster does not accept the object yet, or accepts nothing now.
    """
    if one.object:
        await _try_send(synchronizer, container, one.object)
        await settle(engine, one)
        return 1
    count, failures = 0, 0
    while True:
        page = await engine.list_objects(container, Query(limit=PAGE, marker=one.marker))
        for entry in page:
            try:
                await _try_send(synchronizer, container, entry.name)
            except TaskFailedError as error:
                failures += _weight(error)
                if failures >= FAILURES_MAX:
                    raise
                await note(engine, one.account, one.container, entry.name)
            count += 1
        if len(page) < PAGE:
            await settle(engine, one)
            return count
        one = await advance(engine, one, page[-1].name)


async def _try_send(synchronizer: Synchronizer, container: ContainerRecord, name: str) -> None:
    """Send an object; if the other cluster will never accept it, only log that.

    Raises:
        TaskFailedError: it does not accept this object yet, or accepts nothing now.
    """
    try:
        with isolate_task(f"object {container.account}/{container.name}/{name}"):
            await synchronizer.send(container, name)
    except (ContainerRefusedError, TargetMissingError):
        raise
    except (TaskRefusedError, TaskHopelessError) as error:
        log.error(
            "container sync skipped an object",
            container=container.name,
            object=name,
            reason=str(error),
        )


def _weight(error: TaskFailedError) -> int:
    """Return how strongly a failure suggests that the container's other objects will fail, too."""
    if isinstance(error, TargetMissingError):
        return 0
    return FAILURES_MAX if isinstance(error, (ContainerRefusedError, TaskBlockedError)) else 1
