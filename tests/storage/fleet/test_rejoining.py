"""A machine joins at an address that the cluster knows already, or that is not its own."""

from dataclasses import replace

import pytest

from atoll.cluster import create_cluster
from atoll.errors import OperatorError
from atoll.world import real_world
from ring import RingInputError
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.node import endpoints
from storage.node.founding import NewNode, settle_in
from storage.node.joining import take_in
from storage.node.running import read_config
from storage.placement.node_file import NodeIdentity
from storage.placement.rings import open_rings
from tests.storage.fleet.fleet_samples import CLUSTER_ID, add, address, begin, first_rings

WORLD = real_world()


@pytest.mark.parametrize(
    ("is_growing", "device", "is_filled"), [(True, 3, True), (True, 2, False), (False, 2, False)]
)
def test_an_erased_device_has_no_vote_until_it_is_filled(tmp_path, is_growing, device, is_filled):
    rings, folder = first_rings(3), StorageFolder(tmp_path)
    rings = begin(rings, lambda builder: add(builder, 3)) if is_growing else rings
    cluster = replace(create_cluster(WORLD), cluster_id=CLUSTER_ID)
    node = NodeIdentity("ab" * 16, device, address(device))
    settle_in(WORLD, folder, read_config(tmp_path), cluster, node, rings.file, b"", [device])
    assert DeviceFolder(WORLD.disk, folder.device(device)).is_filled() == is_filled


async def test_a_join_can_be_repeated_unless_the_node_runs():
    async def join(report):
        node = NewNode(address=address(2), listen="10.0.0.3:8080")
        return await take_in(WORLD, None, None, rings, CLUSTER_ID, node, None, {address(2): report})

    rings = open_rings(replace(first_rings(3).file, nodes={address(2): 2}), "test")
    assert await join(None) == (2, [2], rings.file)
    with pytest.raises(RingInputError, match=r"runs at 10\.0\.0\.3:6201 already"):
        await join({"is_up": True})


@pytest.mark.parametrize(
    ("text", "seed", "message"),
    [
        ("10.0.0.9:6201", "10.0.0.1:6201", "not an address of this machine"),
        ("127.0.1.1:6201", "10.0.0.1:6201", "other machines cannot reach"),
    ],
)
def test_an_address_that_the_node_cannot_use_is_refused(monkeypatch, text, seed, message):
    monkeypatch.setattr(endpoints, "is_own", lambda own: str(own) == "10.0.0.2")
    endpoints.check_own("10.0.0.2:6201", seed)
    endpoints.check_own("127.0.0.2:6201", "127.0.0.1:6201")
    with pytest.raises(OperatorError, match=message):
        endpoints.check_own(text, seed)
