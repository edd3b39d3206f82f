"""Clusters of 0.3.0 and 0.4.0, which were killed, open whole in this version."""

import json
import shutil
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.released import stored, stored_cluster, stored_formats
from tests.released.stored_cluster import IMPORTS, WRITES, atoll, check_volume

pytestmark = pytest.mark.sandbox


@pytest.fixture(
    scope="module", params=[pytest.param("8d4f489d", marks=pytest.mark.long), "d155c9b8"]
)
def folder(request, tmp_path_factory):
    archive = Path(__file__).with_name(request.param) / "cluster.tar.xz"
    return stored.unpack(archive, tmp_path_factory.mktemp("old"))


@pytest.fixture(scope="module")
def facts(folder):
    return json.loads((folder / "facts.json").read_text())


@pytest.fixture(scope="module")
def cloud(folder):
    shutil.rmtree(folder / "data" / "sql")  # the tables must come from the commit log
    with stored_cluster.running(folder) as (cloud, _):
        yield cloud
    assert cloud.surprises() == []


def test_the_key_backup(folder):
    (path := folder / "data" / "node-1" / "cluster.json").rename(original := folder / "original")
    arguments = folder / "keys", "--passphrase-file", folder / "secret"
    atoll(RunningCloud(folder / "data"), "cluster", "restore-keys", *arguments)
    assert path.read_bytes() == original.read_bytes()


def test_shards_tiers_and_users(cloud, facts):
    stored_cluster.check_objects(cloud, facts)
    if "formats" in facts:
        stored_formats.check_objects(cloud, facts["formats"])


def test_the_commit_log(cloud):
    wait_for(lambda: cloud.role("control")["status"].get("port"), 120)
    assert "logged" in atoll(cloud, "identity", "project", "list", node=None)


def test_a_volume_its_snapshot_and_its_backups(cloud, facts):
    atoll(cloud, "volume", "restore", "kept", "near")
    atoll(cloud, "volume", "offsite", "restore", "far", facts["offsite"][0]["id"], "far")
    check_volume(cloud, "disk", WRITES)
    for name in ("disk@half", "near", "far"):
        check_volume(cloud, name, WRITES[:20])
    if "formats" in facts:
        stored_formats.check_volumes(cloud)
    atoll(cloud, "volume", "backup", "near", "again")  # reuses the release's chunks
    atoll(cloud, "volume", "forget", "kept")
    atoll(cloud, "volume", "rehearse", "again")


@pytest.mark.long
def test_the_audit_accepts_the_rows_of_a_release(cloud):
    wait_for(lambda: cloud.errors.count("listings audited") >= 4, 150)
    assert [event for event in cloud.events() if "listing row is wrong" in event["event"]] == []


@pytest.mark.long
def test_imports_continue(cloud, facts):
    stored_cluster.check_imports(cloud, facts)
    for node in range(4):
        atoll(cloud, "keeper", "resume", "importer", node=node)
    for name in IMPORTS:
        atoll(cloud, "import", "run", name)
        atoll(cloud, "import", "finish", name)
    stored_cluster.check_imports(cloud, facts)


@pytest.mark.long
def test_a_standby_site_goes_on_following(tmp_path):
    folder = stored.unpack(Path(__file__).with_name("d155c9b8") / "sites.tar.xz", tmp_path)
    with stored_formats.running_sites(folder) as sites:
        stored_formats.check_sites(*sites, json.loads((folder / "facts.json").read_text()))
    assert [surprise for site in sites for surprise in site.surprises()] == []
