"""What the administrators' API keeps: the index of the audit log, and how fast devices fill."""

from pathlib import Path

import pytest
import requests

from atoll.bus import Message
from dashboard.admin import capacity
from storage.importer.catalog import Catalog, Failure, Import, ImportState
from storage.importer.source import SourceAddress
from storage.node.running import Running, run_on_cloud
from tests.cloud.running_cloud import wait_for
from tests.dashboard.dashboard_cloud import DashboardCloud
from tests.dashboard.walking import real_store


async def test_records_are_kept_once_and_only_the_latest(
    small: DashboardCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dashboard.admin.audit.KEPT_MAX", 3)
    index, admin = small.identity.apps["admin"].state.audit, small.identity.admin_of("admin")
    for at in (1, 2, 3, 4, 4):
        record = {"time": f"2099-01-0{at}", "request_id": str(at), "status": 200, "address": "here"}
        record |= dict.fromkeys(("operation", "target", "user_id"), f"t{at}")
        await index.handle_record(
            Message("", "audit", {**record, "project_id": "demo" if at % 2 else "x"})
        )
        await index.flush()
    await index.trim()
    for query, wanted in (("", "432"), ("limit=1&marker=4", "3"), ("project_id=x", "42")):
        found = (await admin.get(f"/v1/audit?{query}"))["records"]
        assert "".join(one["request_id"] for one in found) == wanted
    (event,) = (await small.api("admin").get("/v1/events"))["events"]
    assert (event["target"], "address" in event) == ("t3", False)
    assert (await small.api("admin").get("/v1/events?project_id=x"))["events"] == []


async def test_growth_is_that_of_the_last_week(small: DashboardCloud) -> None:
    database = small.identity.apps["admin"].state.context.database
    await database.write(capacity.record, 1, {0: 5})
    for hour in (*range(1000, 1006), 1005):
        new = {1: 7} if hour > 1002 else {}
        await database.write(capacity.record, hour, {0: 10**9 - 1000 * hour, **new})
    assert await database.read(capacity.growth) == {0: pytest.approx(24_000)}


@pytest.mark.long
@pytest.mark.timing  # the keeper pauses 30 times as long as its last count of replicas took
def test_the_nodes_of_a_real_cloud(tmp_path: Path) -> None:
    flags = ("--devices", "2", "--replicas", "1")
    with (
        real_store(tmp_path / "data", *flags) as (cloud, url, passwords),
        requests.Session() as browser,
    ):
        browser.headers["sec-fetch-site"] = "same-origin"
        browser.post(f"{url}sign-in", {"user": "admin", "password": passwords.admin})
        browser.post(f"{url}objects", {"do": "create", "name": "photos"})
        for path, text in (
            ("", "On the fullest device"),
            ("/ledger", "All 1"),
            ("/drain?devices=1", "Yes, you can drain device 1"),
            ("/drain?devices=1&begun=yes", "Not done yet"),
            ("/drain?devices=0,1", "not possible now"),
            ("/drain?devices=7", "no device 7"),
            ("/replace?devices=1", "Device 1 works"),
        ):
            assert text in browser.get(f"{url}operator/nodes{path}").text, path
        wait_for(lambda: "only one replica" in browser.get(url).text or None)
        assert "disk-1" in browser.get(f"{url}operator/hosts").text
        assert cloud.fleet()["rings"]["stage"] == "rest", "a preview changes nothing"
        assert "No volume has a schedule" in browser.get(f"{url}operator/backups").text
        assert "There are no imports" in browser.get(f"{url}operator/imports").text
        run_on_cloud(cloud.folder.root, store_an_import)
        imports = browser.get(f"{url}operator/imports").text
        for text in ("http://old into AUTH_test", "Incomplete", "photos/cat", "wrong content"):
            assert text in imports
        assert "SEALED" not in imports
    assert cloud.surprises() == []


async def store_an_import(running: Running) -> None:
    job = Import(
        name="old",
        source=SourceAddress(kind="s3", url="http://old", user="key"),
        sealed_secret="SEALED",
        account="AUTH_test",
        state=ImportState.INCOMPLETE,
    )
    catalog = Catalog(running.node.store)
    await catalog.change(job.name, lambda _: job)
    await catalog.add_failure(job, Failure("photos", "cat", "null", "wrong content"))
