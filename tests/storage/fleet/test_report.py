"""What nodes tell of themselves while rings change."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from storage.node.report import Report, ask_nodes


async def test_a_silent_supervisor_is_an_error_of_its_own() -> None:
    """Not a group of errors, which would end the keeper that asks."""

    async def ask(question: str) -> Report:
        raise ConnectionRefusedError(question)

    identity: Any = SimpleNamespace(address="a:1")
    rings: Any = SimpleNamespace(members={"a:1", "b:1"})
    peers: Any = SimpleNamespace(known={})
    with pytest.raises(ConnectionRefusedError):
        await ask_nodes(identity, rings, peers, ask)
