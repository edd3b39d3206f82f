"""`atoll upgrade check`, on the folder of a node whose upgrade is not finished."""

import json
import shutil
import sqlite3
from contextlib import closing, suppress

import pytest
from click.testing import CliRunner

from atoll import __version__
from atoll.cluster import read_cluster, write_cluster
from atoll.config import Config
from atoll.errors import OperatorError
from atoll.feature_record import activate_all, read_record
from atoll.world import real_world
from storage.fleet.upgrade_cli import check
from storage.processes import bootstrap, local_cluster

pytestmark = pytest.mark.slow
WORLD = real_world()
CONFIG = Config({"server": {"listen": "127.0.0.1:0"}})


def create_upgraded(data, prepare=bootstrap.prepare):
    prepare(CONFIG, data, WORLD)
    assert read_record(WORLD.disk, data).active
    for path in list(data.rglob("features.json")):
        path.unlink()
        write_cluster(WORLD.disk, path.parent, read_cluster(WORLD.disk, data))


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.setattr("storage.node.running.keep_quiet", lambda _: None)
    create_upgraded(tmp_path)
    return tmp_path


def run(data, *options, status=0):
    result = CliRunner().invoke(check, ["--data", str(data), *options], catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.output


def create_tables(data, revision):
    (data / "sql").mkdir()
    with closing(sqlite3.connect(data / "sql/image.sqlite")) as connection:
        connection.execute(f"CREATE TABLE alembic_version AS SELECT '{revision}' AS version_num")


def test_json_has_the_same_facts_and_exit_status(data):
    create_tables(data, "0001")
    report = json.loads(run(data, "--json", status=1))
    assert report.pop("table_problems")[0].startswith("image will be migrated from revision 0001")
    assert report == {
        "version": __version__,
        "previous": "0.4.0",
        "nodes": None,
        "is_finished": False,
        "obstacle": None,
    }
    activate_all(WORLD.disk, data)
    assert json.loads(run(data, "--json"))["is_finished"]


def test_a_node_without_tables_does_not_vouch_for_them(data):
    assert "none on this node" in run(data)


def test_tables_of_a_later_release_are_refused(data):
    create_tables(data, "9999")
    with pytest.raises(OperatorError, match="revision 9999"):
        run(data)


def test_a_node_that_is_still_starting_is_reported(data, monkeypatch):
    monkeypatch.setattr("storage.node.running.holder", lambda _: 1)
    with pytest.raises(OperatorError, match="does not respond"):
        run(data)


@pytest.mark.parametrize("prepare", [bootstrap.prepare, local_cluster.prepare])
def test_a_start_without_rings_does_not_finish_an_upgrade(tmp_path, prepare):
    create_upgraded(tmp_path, prepare)
    shutil.rmtree(tmp_path / "rings")
    with suppress(OperatorError):  # several nodes refuse the new rings
        prepare(CONFIG, tmp_path, WORLD)
    assert not read_record(WORLD.disk, tmp_path).active
