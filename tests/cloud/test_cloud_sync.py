"""Two clouds that keep a container alike: what one of them takes, both have, whoever is killed."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from benchmarks.load import free_port
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient
from tests.tiers import needs

pytestmark = pytest.mark.slow

NAMES = [f"{side}-{number}" for side in ("here", "there") for number in range(20)]


@pytest.fixture
@needs("process")
def there(tmp_path: Path) -> Iterator[RunningCloud]:
    """A second cloud that has not been started."""
    cloud = RunningCloud(tmp_path / "there")
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


def etags(client: SwiftClient) -> dict[str, str]:
    """Return the objects of the container."""
    return {one["name"]: one["hash"] for one in client.listing("/c")}


@pytest.mark.long
def test_both_have_what_either_took(
    cloud: RunningCloud, there: RunningCloud, tmp_path: Path
) -> None:
    realms = tmp_path / "container-sync-realms.conf"
    here_port, there_port = free_port(), free_port()
    realms.write_text(
        f"""
        [realm]
        key = secret
        cluster_here = http://127.0.0.1:{here_port}/v1/
        cluster_there = http://127.0.0.1:{there_port}/v1/
    """.replace("        ", "")
    )
    for one, port in ((cloud, here_port), (there, there_port)):
        one.start(
            "--workers", "1",
            "--listen", f"127.0.0.1:{port}",
            "--set", f"swift.sync_realms_file={realms}",
            "--set", "s3.notification_interval_s=0.05",
        )  # fmt: skip
    with SwiftClient(cloud) as here_client, SwiftClient(there) as there_client:
        clients = {"here": here_client, "there": there_client}
        for client in clients.values():
            assert client.put("/c").status == 201
        assert here_client.put("/c/before", b"it").status == 201
        for client, other in ((here_client, "there"), (there_client, "here")):
            account = client.login.path.rpartition("/")[2]
            place = f"//realm/{other}/{account}/c"
            told = client.post("/c", X_Container_Sync_To=place, X_Container_Sync_Key="key")
            assert told.status == 204, told
        for name in NAMES:
            client = clients[name.partition("-")[0]]
            assert client.put(f"/c/{name}", name.encode()).status == 201
            if name.endswith("-9"):
                (cloud if name.startswith("here") else there).kill("keeper")
        assert here_client.delete("/c/here-3").status == 204
        expected = sorted({*NAMES, "before"} - {"here-3"})
        wait_for(lambda: sorted(etags(there_client)) == expected)
        wait_for(lambda: etags(here_client) == etags(there_client))
        assert here_client.get("/c/there-7").body == b"there-7"
