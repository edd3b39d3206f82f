"""`atoll cluster init` converts a standalone folder, refuses what it would ignore, and resumes."""

import os

import pytest
from click.testing import CliRunner

from atoll.world import real_world
from storage.fleet.founding_cli import init
from storage.node import growth
from storage.node.running import read_config
from storage.placement.node_file import read_node
from storage.placement.rings import read_rings
from storage.processes.bootstrap import prepare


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
