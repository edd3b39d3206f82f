"""Every task in a real browser: with a mouse in the light, and by keyboard alone in the dark."""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.dashboard.dashboard_cloud import QCOW2
from tests.dashboard.furnishing import PICTURE, TEMPLATE, furnish
from tests.dashboard.walking import CloudApart, Walk, cloud_apart, real_store

pytestmark = [pytest.mark.slow, pytest.mark.long]

Begin = Callable[..., Walk]
MANNERS = {"mouse": {}, "keys": {"by_keys": True, "color_scheme": "dark"}}


@pytest.fixture(scope="module", params=MANNERS)
def manner(request: pytest.FixtureRequest) -> dict[str, Any]:
    return MANNERS[request.param]


@pytest.fixture(scope="module")
def there(
    manner: object, mirror: Any, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[CloudApart]:
    with cloud_apart(tmp_path_factory.mktemp("cloud"), mirror.settings) as there:
        there.run(furnish, there.cloud)
        yield there


@pytest.fixture
def walk(there: CloudApart, walks: Begin, manner: dict[str, Any]) -> Walk:
    rights = ["clipboard-read", "clipboard-write"]
    return walks(there.cloud.url, there.cloud.identity.passwords, permissions=rights, **manner)


def test_servers(walk: Walk) -> None:
    walk.go("New server")
    walk.use(walk.page.get_by_role("radio", name="Debian 13"), "Space")
    walk.press("Create server")
    walk.sees("ready after")
    walk.unfold("Resize")
    walk.press("Resize server", "Confirm resize")
    walk.sees("Running")
    walk.go("Console")
    frame, text = walk.page.frame_locator("iframe"), "zy|@{ü}€"
    frame.get_by_text("Connected", exact=True).wait_for()
    walk.reach(walk.page.get_by_role("button", name="Full screen"))
    walk.page.evaluate("text => navigator.clipboard.writeText(text)", text)
    for key in ("Tab", "Enter", "Shift+Insert", "Shift+Escape"):
        walk.page.keyboard.press(key)
    frame.get_by_text(text).first.wait_for()
    assert frame.locator("span + .xterm-cursor").count(), "the cursor is behind the text"
    walk.go("Network")
    walk.press("Add security group", "Remove web")
    walk.go("Events", "First boot", "Servers")
    for button, state in (("Stop", "off"), ("Start", "ok")):
        walk.tick("all")
        walk.press(button)
        walk.page.locator(f"tbody .state.{state}").nth(2).wait_for()
    walk.page.keyboard.type("/delete server-1")
    walk.sees("Delete server-1")
    walk.examine()
    walk.press("Delete server-1")
    walk.examine()
    walk.press("Delete server-1")
    walk.sees("Deleting")


def test_volumes(walk: Walk) -> None:
    walk.go("Volumes")
    walk.fill("Name", "it's")
    walk.unfold("Equivalent command", "#form-create")
    walk.use(walk.page.get_by_role("button", name="Copy").first)
    assert (
        walk.page.evaluate("navigator.clipboard.readText()")
        == """openstack volume create 'it'"'"'s' \\\n  --size 10"""
    )
    walk.press("Create volume")
    for kind, button in (("snapshot", "Create snapshot"), ("backup", "Back up volume")):
        walk.sees("Available")
        walk.unfold(f"New {kind}")
        walk.fill(f"{kind.capitalize()} name", "first")
        walk.press(button)
    walk.sees("ehearsed")
    walk.press("Attach volume")
    walk.sees("In use")
    walk.press("Detach volume")
    walk.go("first")
    walk.tick("first")
    walk.press("Rehearse now")
    walk.page.wait_for_selector("tr:has-text('first') .state.ok")
    walk.fill("Volume name", "again")
    walk.press("Restore backup")
    walk.sees("Available")


def test_images(walk: Walk, mirror: Any) -> None:
    walk.go("Images")
    walk.upload("Upload image", {"name": "own.qcow2", "mimeType": "", "buffer": QCOW2})
    walk.sees("Image uploaded")
    walk.press("Import Harbour Linux")
    for name, checksum in (("fetched", ""), ("forged", "0" * 64)):
        walk.unfold("Import from a URL")
        for label, text in (("Name", name), ("URL", mirror.url), ("SHA-256", checksum)):
            walk.fill(label, text)
        walk.press("Import image")
    for name, state in (("own", "ok"), ("harbour", "ok"), ("fetched", "ok"), ("forged", "bad")):
        walk.page.wait_for_selector(f"tr:has-text('{name}') .state.{state}")


def test_networks(walk: Walk) -> None:
    walk.go("Networks", "Floating IPs")
    walk.choose("Associated with", "db-1")
    walk.press("Allocate floating IP")
    walk.go("Map")
    walk.fill("on port", "5432")
    walk.press("Check", "web-1", "Internet")
    walk.sees("Yes. web-1 reaches Internet")
    walk.press("Internet To", "db-1")
    walk.sees("No. Internet can't reach db-1 on port 5432")
    walk.examine()
    walk.press("Apply this change")
    walk.sees("reachable from this machine only")
    walk.go("Networks")
    walk.fill("Name", "office")
    walk.press("Create network")
    walk.tick("office")
    walk.press("Delete", "Delete office")
    walk.go("Load balancers")
    walk.fill("Name", "front")
    walk.press("Create load balancer", "Add member", "Remove db-1", "Delete", "Delete front")
    walk.go("Security groups", "web")
    walk.press("Add rule")
    walk.sees("HTTPS (port 443)")
    walk.press("Add rule")
    walk.sees("The action failed")
    walk.examine()


def test_objects(walk: Walk, tmp_path: Path) -> None:
    (tmp_path / "boats").mkdir()
    (tmp_path / "boats/a.svg").write_bytes(PICTURE)
    walk.go("Buckets", "photos")
    walk.upload("Upload folder", tmp_path / "boats")
    walk.sees("Uploaded")
    walk.press("New folder")
    walk.fill("Folder name", "raw")
    walk.examine()
    walk.press("Create folder")
    walk.go("boats", "a.svg")
    assert walk.page.evaluate("document.querySelector('.preview').naturalWidth")
    assert walk.page.title() != "ran"
    walk.press("Delete", "Delete a.svg")
    walk.go("Deleted", "a.svg")
    walk.press("Restore version 1")
    walk.unfold("New tag")
    walk.fill("Tag", "sail")
    walk.press("Add tag", "Remove sail", "Create temporary URL")
    walk.sees("temp_url_sig")
    walk.examine()
    walk.go("photos", "Settings")
    walk.unfold("New expiration rule")
    walk.press("Add rule", "Add this rule", "Remove rule 1", "Revoke temporary URLs")
    walk.press("Publish bucket", "Publish photos", "Make bucket private")


def test_stacks_usage_and_access(walk: Walk) -> None:
    walk.go("Stacks", "New stack")
    walk.fill("Name", "second")
    walk.fill("Template", TEMPLATE)
    walk.press("Create stack", "Create stack")
    walk.page.wait_for_selector("#state .ok")
    walk.go("Usage")
    with walk.page.expect_download() as download:
        walk.go("CSV")
    assert "web-1" in download.value.path().read_text()
    walk.go("Access")
    walk.fill("Name", "laptop")
    walk.press("Add key pair")
    walk.sees("PRIVATE KEY")
    walk.press("Create S3 key")
    walk.go("Application credentials")
    walk.fill("Name", "ci")
    walk.press("Create credential")
    walk.sees("only once")
    walk.press("Project: demo", "demo", "Account", "Sign out demo")
    walk.examine()


def test_users_and_quotas(there: CloudApart, walks: Begin, manner: dict[str, Any]) -> None:
    walk = walks(there.cloud.url, there.cloud.identity.passwords, "admin", **manner)
    walk.go("Users and quotas")
    walk.fill("Name", "mira")
    walk.fill("Password", "s3cret")
    walk.press("Create user")
    walk.go("Projects and quotas")
    walk.fill("Name", "pier")
    walk.press("Create project")
    walk.choose("User", "mira")
    walk.press("Assign role")
    walk.fill("vCPUs", "7")
    walk.press("Save quotas")
    walk.go("Hosts and services")
    walk.press("Disable nova-compute on host1", "Enable nova-compute on host1")
    walk.go("Audit")
    walk.sees("Create limits")


def test_replace_and_drain(walks: Begin, manner: dict[str, Any], tmp_path: Path) -> None:
    flags = ("--devices", "4", "--replicas", "3", "--set", "storage.write_deadline_s=5")
    with real_store(tmp_path / "data", *flags) as (cloud, url, passwords):
        walk = walks(url, passwords, "admin", **manner)
        walk.page.set_default_timeout(300_000)
        walk.go("Buckets")
        walk.fill("Name", "kept")
        walk.press("Create bucket")
        walk.upload(
            "Upload files",
            [{"name": str(at), "mimeType": "", "buffer": b"hello"} for at in range(20)],
        )
        walk.sees("Uploaded")
        walk.go("Nodes and devices")
        cloud.storage.device(1).rename(tmp_path / "pulled")
        walk.sees("Device 1 has failed")
        for change, verdict in (("Replace", "The new disk is filled"), ("Drain", "safe to remove")):
            walk.examine()
            walk.go(f"{change} device 1")
            walk.examine()
            walk.press(f"{change} now")
            walk.sees("Not done yet")
            walk.examine()
            walk.sees(verdict)
            assert cloud.atoll("fsck").returncode == 0
            walk.go("Nodes and devices")
        assert [one["device"] for one in cloud.fleet()["devices"]] == [0, 2, 3]
        walk.go("Drain device 0")
        walk.sees("No, this is not possible now")
        walk.go("Nodes and devices", "Ledger")
        walk.examine()
        walk.page.close()


def test_every_page_for_everybody(walks: Begin, tmp_path: Path) -> None:
    """axe-core finds nothing, and long names push no page beyond a telephone's screen."""
    with cloud_apart(tmp_path) as there:
        cloud = there.cloud
        there.run(furnish, cloud, "withoutanyspace" * 4)
        for user, below in (("demo", ""), ("admin", "operator")):
            browser = there.run(cloud.signed_in, user)
            pages = there.run(partial(browser.crawl, below, once_a_kind=True))
            walk = walks(cloud.url, cloud.identity.passwords, user)
            for page in pages:
                walk.open(page.url.removeprefix(browser.root))
                walk.page.locator("details").evaluate_all(
                    "all => all.forEach(one => one.open = true)"
                )
                for scheme, width, *rules in (("light", 1280), ("dark", 390, "color-contrast")):
                    walk.page.emulate_media(color_scheme=scheme)
                    walk.page.set_viewport_size({"width": width, "height": 800})
                    walk.examine(*rules)
            walk.page.close()
