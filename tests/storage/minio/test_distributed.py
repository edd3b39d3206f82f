"""MinIO's command line for several nodes."""

import json
import shlex
from pathlib import Path

import pytest
import yaml

from tests.storage.minio.test_volumes import container, create  # noqa: F401


@pytest.fixture
def start(container):  # noqa: F811
    return container.start


def test_pools_make_one_list_and_the_data_folder_is_found_on_any_disk(start, tmp_path):
    disks = f"{tmp_path}/d{{1...2}}"
    urls = f"http://N{{09...10}}:9000{disks}", f"http://other{disks}"
    flags, _ = start(*urls)
    assert json.loads(flags["formation.nodes"]) == ["n09:6201", "n10:6201", "other:6201"]
    assert json.loads(flags["formation.disks"]) == [f"{tmp_path}/d{n}/.atoll/devices" for n in "12"]
    assert flags["--data"] == f"{tmp_path}/d1/.atoll"
    create(tmp_path / "d2/.atoll/cluster.json")
    assert start(*urls)[0]["--data"] == f"{tmp_path}/d2/.atoll"
    create(tmp_path / "d1/.atoll/cluster.json")
    assert "each hold a node" in start(*urls)[1]
    create(tmp_path / "d2/.minio.sys/format.json")
    assert "holds MinIO's data" in start(*urls)[1]


@pytest.mark.parametrize(
    ("urls", "message"),
    [
        ("http://n{1..4}/d", "malformed range"),
        ("http://n{4...1}/d", "1 to 1024 entries"),
        ("http://n{1...999999999}/d", "1 to 1024 entries"),
        ("http://n{1...4}", "must be the URL of a disk"),
        ("http://n1/d /d", "must be the URL of a disk"),
        ("http://n{1...2}/d http://n2/d/", "listed twice"),
        ("http://n:900{0...3}/d", "need the port of --address"),
        ("https://n{1...4}/d", "https needs --certs-dir"),
        ("http://root:secret@n/d", "must not have a user name"),
        ("http://0.0.0.0/d", "of a node"),
        ("http://n/usr http://n/usr/bin/..", "are one volume"),
    ],
)
def test_a_bad_description_is_refused(start, urls, message):
    flags, printed = start(*urls.split())
    assert flags is None
    assert message in printed


def test_the_compose_example_lists_its_services(start):
    file = Path(__file__).parents[3] / "container/compose-cluster.yaml"
    services = yaml.safe_load(file.read_text())["services"]
    for name, service in services.items():
        flags, _ = start(*shlex.split(service["command"])[1:])
        assert json.loads(flags["formation.nodes"]) == [f"{one}:6201" for one in services]
        assert (service["hostname"], service["volumes"]) == (name, [f"{name}:/data"])


def test_a_new_cluster_does_not_hide_a_single_store(container):  # noqa: F811
    create(container.data / ".atoll/cluster.json")
    assert "is not in the list" in container.start(f"http://n{{1...4}}{container.data}1")[1]
    assert container.start(f"http://n{{1...4}}{container.data}")[0]


def test_a_node_takes_the_disks_of_its_own_pool(start, tmp_path):
    urls = f"http://127.0.0.{{1...2}}{tmp_path}/a", f"http://127.0.0.{{3...4}}{tmp_path}/b"
    assert start("--address=127.0.0.3:9000", *urls)[0]["--data"] == f"{tmp_path}/b/.atoll"
