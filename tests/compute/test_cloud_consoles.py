"""The consoles of a real guest: in a browser, and in a desktop viewer."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from playwright.sync_api import Page, expect, sync_playwright

from tests.cloud.running_cloud import RunningCloud
from tests.compute.real_cloud import FLAGS, end
from tests.compute.real_user import PATIENCE_S, User, until

pytestmark = [pytest.mark.long, pytest.mark.sandbox]
PATIENCE_MS = 1000 * PATIENCE_S


@pytest.fixture
def cloud(tmp_path: Path, tiny_image: Path) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS, "--set", "compute.vnc_listen=127.0.0.1:5900")
    yield cloud
    end(cloud)
    assert cloud.surprises() == []


@pytest.fixture
def page() -> Iterator[Page]:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        yield browser.new_page()
        browser.close()


def visit(page: Page, url: str, status: str = "Connected") -> None:
    page.goto(url)
    expect(page.get_by_role("status")).to_contain_text(status, timeout=PATIENCE_MS)


def view(token: str, log: Path) -> None:
    """Have TigerVNC's viewer get as far as the guest's pixels."""
    viewer = f"xtigervncviewer -SecurityTypes Plain 127.0.0.1::5900 2>{log} & read _; kill $!"
    environment = {**os.environ, "VNC_USERNAME": "me", "VNC_PASSWORD": token, "HOME": log.parent}
    log.touch()
    command = ["xvfb-run", "-a", "sh", "-c", viewer]
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE):
        until(lambda: "Using pixel format" in log.read_text())


def test_people_type_into_both_consoles(cloud: RunningCloud, page: Page, tmp_path: Path) -> None:
    user = User(cloud.folder.root)
    server_id = user.create()
    user.becomes(server_id)
    user.inside("until [ $(ps | grep -c ' [-]sh') -ge 2 ]; do sleep 1; done")
    screen = user.act(server_id, "os-getVNCConsole", {"type": "novnc"})["console"]["url"]
    serial = user.act(server_id, "os-getSerialConsole", {"type": "serial"})["console"]["url"]

    visit(page, serial.replace("ws", "http", 1))
    page.keyboard.type("echo $((6 * 7))nd\n")
    expect(page.locator("main")).to_contain_text("42nd", timeout=PATIENCE_MS)
    page.keyboard.press("Shift+Escape")
    expect(page.get_by_role("button")).to_be_focused()

    visit(page, screen)
    expect(page.locator("main canvas")).not_to_have_attribute("width", "0", timeout=PATIENCE_MS)
    page.get_by_role("button", name="Paste text").click()
    page.get_by_role("textbox").fill("echo 'Hi_<$|1>\"' >/run/typed\n")
    page.get_by_role("button", name="Type it").click()
    assert until(lambda: user.inside("cat /run/typed; :")) == 'Hi_<$|1>"'

    (token,) = parse_qs(urlsplit(screen).query)["token"]
    view(token, tmp_path / "viewer.log")
    visit(page, screen.replace("/vnc", "/serial"), "This link is over")
    user.act(server_id, "os-stop")
    user.becomes(server_id, "SHUTOFF")
    visit(page, screen, "it is switched off")
    assert token not in cloud.errors
