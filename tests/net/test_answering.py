"""The process that answers guests may die at any moment; the agent starts another one."""

import socket
from typing import Any

import pytest
import trio

from net.agent import metadata_proxy
from net.agent.metadata_proxy import Answering


class Counting(Answering):
    """Counts the processes that it starts."""

    started = 0

    async def _run_once(self) -> None:
        self.started += 1
        await super()._run_once()


async def test_a_process_that_dies_with_unread_messages_is_replaced(
    monkeypatch: pytest.MonkeyPatch, nursery: trio.Nursery
) -> None:
    monkeypatch.setattr(metadata_proxy, "_MODULE", "keyword")  # ends at once, and reads nothing
    monkeypatch.setattr(metadata_proxy, "RESTART_DELAY_S", 0.01)

    async def ask(_: Any) -> Any:
        raise AssertionError("nobody asks")

    looked_after = Counting(ask)
    with socket.socket() as door:
        looked_after.offer({"network": (door,)})  # type: ignore[dict-item]
        nursery.start_soon(looked_after.run)
        with trio.fail_after(30):
            while looked_after.started < 4:
                await trio.sleep(0.01)
