"""The pages before real processes: a guest under QEMU, and a store of several nodes."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import requests
from playwright.sync_api import expect

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, end
from tests.dashboard.walking import Walk, entrance, real_store

pytestmark = [pytest.mark.slow, pytest.mark.long, pytest.mark.sandbox]

Begin = Callable[..., Walk]
PATIENCE_MS = 400_000
BOOT = """#!/bin/sh
mkdir /www; echo hello >/www/index.html; httpd -h /www
dumpkmap | tr 'cho/' 'ho/c' | loadkmap || exit 1
exit 3
"""
"""A web server, a keyboard that nobody has, and a failure to be shown."""
TEXT = "zy|@{ü}€ Ж\\~^"


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS)
    yield cloud
    end(cloud)


def test_from_the_start_screen_to_a_server_that_serves(cloud: RunningCloud, walks: Begin) -> None:
    walk = walks(*entrance(cloud), permissions=["clipboard-read", "clipboard-write"])
    walk.page.set_default_timeout(PATIENCE_MS)
    for step in (create_server, paste_into_both_consoles, serve_behind_a_balancer):
        step(walk)
    walk.page.close()


def create_server(walk: Walk) -> None:
    walk.go("New server")
    walk.unfold("More")
    walk.fill("User data", BOOT)
    walk.press("Create server")
    for text in ("MB, peak", "user data ended with 3"):
        walk.sees(text)
    walk.examine()
    walk.go("First boot")
    walk.sees("The first boot failed at user-data, with exit code 3")
    walk.examine()


def paste_into_both_consoles(walk: Walk) -> None:
    frame = walk.page.frame_locator("iframe")

    def connect(kind: str) -> None:
        walk.go("Console")
        walk.press(kind)
        frame.get_by_text("Connected", exact=True).wait_for()

    connect("Terminal")
    frame.get_by_role("button", name="Use keyboard").click()
    walk.page.evaluate("text => navigator.clipboard.writeText(text)", f"echo $((6*7))'{TEXT}'\n")
    walk.page.keyboard.press("Shift+Insert")
    frame.get_by_text(f"42{TEXT}").first.wait_for()
    walk.examine()
    connect("Screen")
    frame.locator("canvas:not([width='0'])").first.wait_for()
    texts = {"numbers": f"cat >/dev/ttyS0\n43{TEXT}\n", "us": "44 A_cho\n", "de": "zYöÜé\n"}
    for way, text in texts.items():
        frame.get_by_role("button", name="Paste text").click()
        frame.get_by_role("textbox").fill(text)
        frame.get_by_role("combobox").select_option(way)
        frame.get_by_role("button", name="Type it").click()
        expect(frame.locator("textarea")).to_have_value("", timeout=PATIENCE_MS)
        frame.get_by_role("button", name="Paste text").wait_for()
    walk.examine()
    walk.go("First boot")
    walk.sees(f"43{TEXT} 44 A_ho/ yZ;{{=e")  # layouts press keys, and the guest has another


def serve_behind_a_balancer(walk: Walk) -> None:
    walk.go("Network")
    walk.press("Get address")
    walk.go("Summary")
    walk.sees("ssh -l root")
    walk.examine()
    walk.go("Networks", "Security groups", "default")
    walk.fill("Port", "80")
    walk.press("Add rule")
    walk.go("Networks", "Load balancers")
    walk.fill("Name", "front")
    walk.press("Create load balancer", "Add member", "Allocate floating IP")
    walk.page.wait_for_selector("#members .state.ok")
    walk.examine()
    with requests.Session() as client:
        client.trust_env = False
        address = walk.page.inner_text("dt:text('Floating IP') + dd")
        assert client.get(f"http://{address}", timeout=120).text == "hello\n"


def test_another_nodes_disk_is_replaced_and_a_node_drained(walks: Begin, tmp_path: Path) -> None:
    flags = ["--nodes", "4", "--devices", "1", "--replicas", "3"]
    for one in (
        "storage.write_deadline_s=5",
        "supervisor.ready_deadline_s=300",
        "supervisor.silence_s_max=120",
    ):
        flags += "--set", one
    with real_store(tmp_path / "data", *flags) as (cloud, url, passwords):
        walk, last = walks(url, passwords, "admin"), RunningCloud(cloud.folder.node(3).root)
        walk.page.set_default_timeout(PATIENCE_MS)
        walk.go("Buckets")
        walk.fill("Name", "kept")
        walk.press("Create bucket")
        walk.upload("Upload folder", Path(__file__).with_name("site"))
        walk.sees("Uploaded")
        walk.go("Nodes and devices")
        last.storage.device(3).rename(tmp_path / "pulled")
        walk.sees("Device 3 has failed")
        walk.examine()
        walk.go("Audit")
        walk.sees("Device 3 has failed")
        walk.go("Nodes and devices", "Replace device 3")
        walk.examine()
        walk.sees(f"mount the new, empty disk at {last.storage.device(3)}")
        walk.press("Replace now")
        walk.sees("The new disk is filled")
        walk.go("Nodes and devices", f"Drain node {cloud.fleet()['devices'][2]['node_name']}")
        walk.press("Drain now")
        walk.sees("Not done yet")
        walk.examine()
        walk.sees("safe to remove")
        assert [one["device"] for one in cloud.fleet()["devices"]] == [0, 1, 3]
        for place in ("Nodes and devices", "Ledger", "Hosts and services"):
            walk.go(place)
            walk.examine()
        walk.page.close()
