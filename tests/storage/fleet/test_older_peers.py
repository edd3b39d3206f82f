"""Calls that a node of 0.2.0 would refuse are not sent to it."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from atoll.features import FeatureUnavailableError
from storage.fleet import remote_replacement
from storage.node import joining
from storage.node.founding import NewNode
from storage.rpc.errors import CallRefusedError
from storage.rpc.hello import Hello


@pytest.fixture
def peer():
    hello = Hello("", "", b"", {}, features=frozenset(), release="0.2.0")
    call = AsyncMock(side_effect=CallRefusedError("full"))
    return SimpleNamespace(address="b:1", meet=AsyncMock(return_value=hello), call=call)


async def test_an_older_node_is_not_asked_to_replace_a_disk(peer, monkeypatch):
    running = MagicMock()
    running.node.identity.owns.return_value = False
    running.node.peers.known = {"b:1": SimpleNamespace(peer=peer)}
    monkeypatch.setattr("storage.node.planning.known_device", lambda *_: None)
    monkeypatch.setattr(remote_replacement, "rpc_address", lambda _: "b:1")
    with pytest.raises(FeatureUnavailableError, match=r"need Atoll 0\.3\.0\. Node b:1 runs 0\.2"):
        await remote_replacement.start_replacement(running, 1, is_preview=False)
    peer.call.assert_not_called()


async def test_an_older_seed_gets_no_device_classes(peer):
    node, lines = NewNode(address="a:1", listen="a:2", classes=("ssd",)), []
    with pytest.raises(CallRefusedError, match="full"):
        await joining._request(peer, node, b"", lines.append)
    assert "classes" not in peer.call.call_args.args[1][0]
    assert "atoll device class" in lines[0]
