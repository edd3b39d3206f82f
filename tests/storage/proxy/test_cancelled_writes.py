"""A client that hangs up while its write is being recorded loses nobody's bytes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
import trio

from storage.model.mutation import Mutation, Outcome, PutObject
from storage.proxy.engine import Attributes
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, memory_store

PLAIN = Attributes("text/plain", {}, {})
OLD = distinct_bytes(307_200)
NEW = bytes(reversed(OLD))


@pytest.mark.parametrize("policy", [0, 1])
@pytest.mark.parametrize("taken_by", [1, 2, 3])
async def test_the_payload_of_a_record_that_was_sent_stays(
    monkeypatch: pytest.MonkeyPatch, policy: int, taken_by: int
) -> None:
    async with memory_store(
        devices=4, replicas=3, policies=("replicated:3", "coded=ec:2+2")
    ) as env:
        await env.store.create_container("a", "c", {}, policy)
        container = await env.store.container("a", "c")
        assert container is not None
        await env.store.put_object(container, "o", PLAIN, BytesBody(OLD))
        taken: list[int] = []
        with trio.CancelScope() as client:

            def hang_up_after(replica: Any) -> None:
                commit = replica.commit

                async def commit_and_hang_up(
                    group: Sequence[Mutation], deadline_s: float
                ) -> list[Outcome]:
                    outcomes: list[Outcome] = await commit(group, deadline_s)
                    if isinstance(group[0], PutObject):
                        taken.append(replica.number)
                        if len(taken) == taken_by:
                            client.cancel()
                        await trio.sleep_forever()
                    return outcomes

                monkeypatch.setattr(replica, "commit", commit_and_hang_up)
                monkeypatch.setattr(replica, "start_commit", lambda *_: None)

            for device in env.devices.values():
                hang_up_after(device.replica)
            await env.store.put_object(container, "o", PLAIN, BytesBody(NEW))
        monkeypatch.undo()
        assert client.cancelled_caught
        record = await env.store.object(container, "o")
        assert record is not None
        async with env.store.open(container, record) as payload:
            found = b"".join([bytes(one) async for one in payload.read(0, record.size_bytes)])
        assert found in (OLD, NEW)
