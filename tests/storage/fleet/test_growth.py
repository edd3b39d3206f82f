"""`atoll cluster init` converts a standalone folder, refuses what it would ignore, and resumes."""

import os
import weakref
from dataclasses import replace
from functools import partial

import pytest
from click.testing import CliRunner

from atoll.world import real_world
from ring.builder import Builder
from storage.administration.restart import BLOCKING
from storage.fleet.founding_cli import init
from storage.fleet.health import check_fleet
from storage.fleet.reweighting import plan_weights
from storage.fleet.status import fleet_status
from storage.node import growth
from storage.node.planning import plan_change
from storage.node.running import read_config
from storage.placement.dispersion import count_excess
from storage.placement.node_file import read_node
from storage.placement.rings import open_rings, read_rings
from storage.placement.weights import OVERLOAD
from storage.processes.bootstrap import prepare
from tests.storage.fleet.fleet_samples import CLUSTER_ID, NOW_HOURS, add, begin, first_rings
from tests.storage.fleet.test_survivor_rings import steps


@pytest.mark.process
def test_a_standalone_folder_becomes_the_first_node(tmp_path, monkeypatch):
    def run(*flags):
        result = CliRunner().invoke(init, ["--data", tmp_path, "--address", "127.0.0.9", *flags])
        return result.output + str(result.exception or "")

    world, config = real_world(), read_config(tmp_path).replace("test", {"device.count": 2})
    monkeypatch.setattr(os, "umask", int)
    prepare(config, tmp_path, world)
    before = read_rings(world.disk, tmp_path / "rings")
    assert "from 1 to 3 copies" in run("--preview")
    assert "atoll device add" in run("--devices", "1")
    assert "only a number of copies" in run("--policy", "ec:2+1")
    assert read_rings(world.disk, tmp_path / "rings").file == before.file

    with monkeypatch.context() as interrupted:
        interrupted.setattr(growth, "write_node", None)
        assert "not callable" in run()
    prepare(config, tmp_path, world)
    assert "atoll node join" in run()
    rings, node = read_rings(world.disk, tmp_path / "rings"), read_node(world.disk, tmp_path)
    assert rings.file.nodes == {node.address: 0} == {"127.0.0.9:6201": 0}
    assert all(map(node.owns, rings.devices.values()))
    assert list(rings.placement().voters_of_all()) == list(before.placement().voters_of_all())
    assert rings.policies.default.copies == 3
    assert "there is a node already" in run()


def one_machine(disks):
    file, files = first_rings(disks).file, {}
    for name, data in file.rings.items():
        builder = Builder.load(data)
        builder.set_overload(OVERLOAD)
        for device in builder.devices:
            builder.put_device(replace(device, zone=1, node="10.0.0.1"))
        files[name] = builder.dump()
    return open_rings(replace(file, rings=files), "test")


@pytest.mark.parametrize("disks", [1, 2, 3, 4])
def test_nodes_that_join_in_one_change_each_get_a_replica(disks):
    rings = one_machine(disks)
    for device in (disks, disks + 1):
        join = partial(add, device=device)
        plan = plan_change(rings, CLUSTER_ID, join, NOW_HOURS, supersedes=True)
        rings = open_rings(plan.file, "test")
    for ring in rings.target.values():
        for partition in range(ring.partitions):
            assert len({device.node for device in ring.primaries(partition)}) == 3


@pytest.mark.slow
@pytest.mark.parametrize(("disks", "excess"), [(2, [2, 1, 0]), (1, [2, 2, 2])])
def test_health_warns_until_fragments_have_left_the_first_machine(disks, excess):
    def join(zone, builder):
        for disk in range(disks):
            place = {"region": 1, "zone": zone, "node": f"10.0.0.{zone}", "port": 6201}
            builder.add_device(**place, device=f"d{disk}", weight=100.0)

    def warnings(rings):
        reasons = check_fleet(fleet_status(rings, dict.fromkeys(rings.members), {}), 5)
        blocking = [reason for reason in reasons if reason.check in BLOCKING]  # a rolling restart
        return [reason.message for reason in blocking if reason.check == "dispersion"]

    rings = one_machine(7)
    for zone in (2, 3):
        assert not warnings(rings)  # there are too few nodes
        *_, emptying, rings = steps(begin(rings, partial(join, zone)))
    for fragments in excess:
        assert count_excess(rings) == 16 * fragments
        assert "policy cold does not survive the loss of node 10.0.0.1" in warnings(emptying)[0]
        assert bool(warnings(rings)) == bool(fragments)
        plan = plan_weights(rings, CLUSTER_ID, {}, NOW_HOURS)
        *_, emptying, rings = steps(open_rings(plan.file, "test"))


def test_counting_keeps_no_obsolete_ring_in_memory():
    rings = first_rings(3)
    assert count_excess(rings) == 0
    ring = weakref.ref(rings.by_name["accounts"])
    del rings
    assert ring() is None
