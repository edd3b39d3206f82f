"""A machine joins at an address that the cluster knows already, or that is not its own."""

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from atoll.cluster import create_cluster
from atoll.errors import OperatorError
from atoll.world import real_world
from ring import RingInputError
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.node import endpoints, joining
from storage.node.change import cancel
from storage.node.decisions import _EPOCH, FORMAT, Decisions
from storage.node.founding import NewNode, settle_in
from storage.node.joining import take_in
from storage.node.planning import keep_numbers, plan_change
from storage.node.running import read_config
from storage.placement.epochs import Epochs
from storage.placement.node_file import NodeIdentity
from storage.placement.rings import open_rings
from storage.rpc.connection import Reply
from storage.rpc.errors import BrokenError
from storage.rpc.hello import Hello
from tests.storage.fleet.fleet_samples import CLUSTER_ID, add, address, begin, first_rings
from tests.storage.fleet.test_preview import finish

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


@pytest.mark.parametrize("breaks", [2, 100])
async def test_a_join_survives_a_few_broken_connections(autojump_clock, breaks):
    answers = [*[BrokenError("silent")] * breaks, Reply((3, [3], b""), first_rings(3).file.dump())]
    meet = AsyncMock(return_value=Hello("", "", b"", {}))
    peer = SimpleNamespace(address="b:1", meet=meet, call=AsyncMock(side_effect=answers))
    with pytest.raises(BrokenError) if breaks == 100 else nullcontext():
        welcome = await joining._request(peer, NewNode(address="a:1", listen="a:2"), b"", print)
        assert welcome.devices == [3]


@pytest.mark.slow
@pytest.mark.parametrize("is_superseded", [False, True])
async def test_a_cancelled_join_can_be_repeated(monkeypatch, is_superseded):
    async def join(rings):
        node, store = NewNode(address=address(3), listen="a:80"), SimpleNamespace(hasher=None)
        return await take_in(WORLD, store, Epochs(), rings, CLUSTER_ID, node, None, {})

    monkeypatch.setattr(Decisions, "decide", AsyncMock(return_value=True))
    monkeypatch.setattr(Decisions, "is_current", AsyncMock(return_value=True))
    *_, file = await join(first_rings(3))
    if is_superseded:
        rings = open_rings(file, "test")
        file = plan_change(rings, CLUSTER_ID, lambda one: add(one, 4), 0, supersedes=True).file
    rings = open_rings(keep_numbers(cancel(file)), "test")
    while rings.file.is_busy or rings.is_unfinished:
        with pytest.raises(RingInputError, match="changing"):  # so the node asks again
            await join(rings)
        rings = finish(rings.file if rings.file.is_busy else begin(rings, lambda _: None).file)
    number, (device,), file = await join(rings)
    assert (number, device) == (3, 4 + is_superseded)
    assert await join(open_rings(file, "test")) == (number, [device], file)
    assert finish(file).devices[device].weight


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


async def test_a_node_with_outdated_rings_does_not_call_an_erased_device_new():
    async def join(decided):
        record = SimpleNamespace(content_type=FORMAT, system={_EPOCH: str(decided)})
        store = SimpleNamespace(container=AsyncMock(), object=AsyncMock(return_value=record))
        node = NewNode(address=address(3), listen="a:80")
        return await take_in(WORLD, store, Epochs(), rings, CLUSTER_ID, node, None, {})

    file = begin(first_rings(3), lambda builder: add(builder, 3)).file
    rings = open_rings(replace(file, nodes={address(3): 3}), "test")
    assert await join(file.epoch) == (3, [3], rings.file)
    with pytest.raises(RingInputError, match="changing"):
        await join(file.epoch + 1)
