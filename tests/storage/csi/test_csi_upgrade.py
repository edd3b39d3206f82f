"""A new node service with the connector of 0.4.0, which an update leaves running."""

import json

import pytest
import trio

from atoll.supervisor.answer import Answerer
from atoll.world import real_world
from storage.csi.connector import SOCKET
from storage.csi.errors import CsiError
from storage.csi.messages import message_class
from storage.csi.node import Node
from tests.storage.csi.driver import BLOCK, FILES


@pytest.mark.parametrize("capability", [BLOCK, FILES])
async def test_volumes_can_only_leave_an_old_connector(tmp_path, capability):
    calls = []

    async def respond(line):
        method = json.loads(line)[0]
        if method not in ("connect", "devices", "has_data", "resize", "disconnect"):
            return {"code": "INTERNAL", "error": str(KeyError(method))}
        calls.append(method)
        return {"result": None}

    network = real_world().network
    node = Node(network, "csi-one", tmp_path)
    staged = {"volume_id": "disk", "staging_target_path": str(tmp_path / "staged")}
    fields = staged | {"volume_capability": capability}
    async with trio.open_nursery() as nursery:
        await nursery.start(Answerer(network, tmp_path / SOCKET).run, respond)
        with pytest.raises(CsiError, match=r"from Atoll 0\.4\.0.*delete its connector pod"):
            await node.node_stage_volume(message_class("NodeStageVolumeRequest")(**fields))
        publish = message_class("NodePublishVolumeRequest")(target_path="pod", **fields)
        with pytest.raises(CsiError, match=r"from Atoll 0\.4\.0"):
            await node.node_publish_volume(publish)
        await node.node_unstage_volume(message_class("NodeUnstageVolumeRequest")(**staged))
        nursery.cancel_scope.cancel()
    assert calls == ["disconnect"]
