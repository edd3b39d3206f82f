"""What was begun with a device may be asked for again."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from atoll.config import DeviceSettings
from atoll.errors import OperatorError
from atoll.world import real_world
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder
from storage.fleet.devices import (
    Replacement,
    lacks_majority,
    prepare_device,
    voting_devices,
)


def test_it_goes_on_until_the_device_votes(tmp_path: Path) -> None:
    world = real_world()
    node = SimpleNamespace(
        follower=SimpleNamespace(rings=SimpleNamespace(devices={0: None})),
        identity=SimpleNamespace(owns=lambda _: True),
    )
    running: Any = SimpleNamespace(node=node, data=tmp_path, world=world)
    Replacement(running, 0)
    folder = DeviceFolder(world.disk, StorageFolder(tmp_path).device(0))
    folder.format(world, "cluster", 0, 1 << 24, is_filled=False)
    Replacement(running, 0)
    folder.set_filled()
    with pytest.raises(OperatorError, match="device 0 works"):
        Replacement(running, 0)
    (folder.root / "device.json").write_text("unreadable")
    replacement = Replacement(running, 0)  # for a preview
    with pytest.raises(OperatorError, match="damaged"):
        trio.run(replacement.carry_out, print)


def test_a_device_is_filled_by_a_majority_where_there_is_one() -> None:
    """Else an operator may say that it votes with what is left."""

    def disk(number: int, phase: str = "running", *, is_filled: bool = True) -> dict[str, Any]:
        status = {"device": number, "is_filled": is_filled}
        return {"role": "disk", "phase": phase, "status": status}

    reports = [{"roles": [disk(0), disk(1, is_filled=False)]}, None, {"roles": [disk(3)]}]
    assert voting_devices(reports) == {0, 3}
    assert voting_devices([{"roles": [disk(0, "refused"), {"role": "worker"}]}]) == set()
    placement: Any = SimpleNamespace(voters_of_all=lambda: [[(0, 1, 2), (0, 1, 3)], [(0, 2, 3)]])
    placement.arrivals_of_all = lambda: [[(), ()], [()]]
    assert lacks_majority(1, placement, {0, 3})
    assert not lacks_majority(1, placement, {0, 2, 3})
    assert not lacks_majority(2, placement, {0, 1, 3})
    placement.voters_of_all = lambda: [[(0, 1, 2, 3, 4)]]
    placement.arrivals_of_all = lambda: [[(3, 4)]]
    assert lacks_majority(2, placement, {1, 3, 4})


def test_the_folder_of_a_new_device_is_made_once(tmp_path: Path) -> None:
    """The rings may have changed between the folder and the decision; the operator tries again."""
    world = real_world()
    node = SimpleNamespace(cluster=SimpleNamespace(cluster_id="cluster"))
    config = {DeviceSettings: DeviceSettings(map_size_bytes=1 << 24)}
    running: Any = SimpleNamespace(node=node, data=tmp_path, world=world, config=config)
    prepare_device(running, 4)
    folder = DeviceFolder(world.disk, StorageFolder(tmp_path).device(4))
    made = folder.read()
    prepare_device(running, 4)
    assert folder.read() == made
    node.cluster.cluster_id = "another"
    with pytest.raises(OperatorError, match="there is something in it"):
        prepare_device(running, 4)


@pytest.mark.parametrize("command", [prepare_device, Replacement])
def test_a_disk_from_another_node_is_refused(tmp_path: Path, command: Any) -> None:
    world = real_world()
    node = SimpleNamespace(
        cluster=SimpleNamespace(cluster_id="cluster"),
        follower=SimpleNamespace(rings=SimpleNamespace(devices={4: None})),
        identity=SimpleNamespace(owns=lambda _: True),
    )
    DeviceFolder(world.disk, StorageFolder(tmp_path).device(4)).format(world, "cluster", 1, 1 << 24)
    with pytest.raises(OperatorError, match="this disk holds device 1, not 4; put it back"):
        command(SimpleNamespace(node=node, data=tmp_path, world=world), 4)
