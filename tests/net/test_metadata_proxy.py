"""The process that answers guests may die at any moment; the agent starts another one."""

import socket
from typing import Any

import pytest
import trio

from net.agent import metadata_proxy
from net.agent.metadata_proxy import MetadataProxy


class Counting(MetadataProxy):
    """Counts the processes that it starts."""

    started = 0

    async def _run_once(self) -> None:
        self.started += 1
        await super()._run_once()


@pytest.mark.process
async def test_a_process_that_dies_with_unread_messages_is_replaced(
    monkeypatch: pytest.MonkeyPatch, nursery: trio.Nursery
) -> None:
    monkeypatch.setattr(metadata_proxy, "_MODULE", "keyword")  # ends at once, and reads nothing
    monkeypatch.setattr(metadata_proxy, "RESTART_DELAY_S", 0.01)

    async def ask(_: Any) -> Any:
        raise AssertionError("nobody asks")

    proxy = Counting(ask)
    with socket.socket() as sock:
        proxy.offer({"network": (sock,)})  # type: ignore[dict-item]
        nursery.start_soon(proxy.run)
        with trio.fail_after(30):
            while proxy.started < 4:
                await trio.sleep(0.01)
