"""What the script adds, in a real browser; and that pages do without it."""

import hashlib
import random
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from benchmarks.cluster.filling import fill
from tests.dashboard.proxies import behind
from tests.dashboard.walking import CloudApart, Walk, cloud_apart, real_store

pytestmark = pytest.mark.slow

Begin = Callable[..., Walk]
_SCROLL = """async ([name, step]) => {
  const end = Date.now() + 300000;
  let most = 0;
  while (!document.querySelector(`[value="${name}"]`) && Date.now() < end) {
    scrollBy(0, step);
    await new Promise((go) => setTimeout(go, 100));
    most = Math.max(most, document.querySelector("tbody").rows.length);
  }
  return most;
}"""
"""Scrolls until a row is there, and returns how many rows the document had at most."""


@pytest.fixture(scope="module")
def there(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CloudApart]:
    with cloud_apart(tmp_path_factory.mktemp("cloud"), {"metering.guest_interval_s": 5}) as there:
        there.run(there.cloud.new_image, "Debian 13")
        yield there


@pytest.fixture
def begin(there: CloudApart, walks: Begin) -> Begin:
    return partial(walks, there.cloud.url, there.cloud.identity.passwords)


def new_bucket(walk: Walk, name: str) -> None:
    walk.open("objects")
    walk.fill("Name", name)
    walk.press("Create bucket")


def test_a_server_by_keyboard_on_a_page_that_is_never_loaded_again(begin: Begin) -> None:
    walk = begin(by_keys=True, color_scheme="dark")
    walk.go("New server")
    walk.use(walk.page.get_by_role("radio", name="Debian 13"), "Space")
    walk.fill("Name", "web")
    walk.page.evaluate("window.isTheSame = true")
    walk.unfold("Equivalent command")
    walk.sees("openstack server create web")
    walk.press("Create server")
    walk.sees("Memory on the host")  # the first sample of the guest
    walk.examine()
    walk.page.keyboard.type("/stop web")
    walk.sees("Stop web")
    walk.page.keyboard.press("ArrowDown")
    walk.page.keyboard.press("Enter")
    walk.page.wait_for_selector("tbody .state.off")
    walk.tick("web")
    assert walk.page.text_content("[data-ticked]") == walk.page.get_attribute("tbody tr", "id")
    walk.press("Delete", "Delete web")
    walk.sees("Start your first server")
    assert walk.page.evaluate("window.isTheSame"), "forms were sent by the script"


@pytest.mark.long
def test_a_dropped_folder_goes_on_where_it_stopped(
    begin: Begin, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dashboard.pages.objects.folders.ROWS", 10)
    sizes = {f"{number:02}": number for number in range(25)} | {
        'd/"b" <i>ü%': 99,
        "d/big": 17 * 2**20,
    }
    files = {f"tree/{name}": random.Random(size).randbytes(size) for name, size in sizes.items()}
    (tmp_path / "tree/d").mkdir(parents=True)
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
    walk = begin()
    new_bucket(walk, "trees")
    sent = interrupt(walk, lambda: walk.drop(tmp_path / "tree"))
    walk.sees("Uploaded")
    assert sent == ["stored", "begin", "part", "complete"]
    for name, data in files.items():
        found = walk.page.request.get(f"{walk.url}objects/trees/download", params={"name": name})
        assert found.body() == data, name
    walk.go("tree")
    for last in ("09", "19", "d"):
        walk.page.get_by_role("link", name=last, exact=True).scroll_into_view_if_needed()
    assert walk.page.locator("tbody tr").count() == 26


def interrupt(walk: Walk, upload: Callable[[], None]) -> list[str]:
    """Lose the second of two parts, leave the page, and begin again; return what is sent then."""
    page, sent = walk.page, []
    page.route("**/part?*number=2*", lambda route: route.abort())
    with page.expect_response(lambda one: "number=1" in one.url):
        upload()
    walk.sees("Trying again")
    page.on("dialog", lambda dialog: dialog.accept())
    page.reload()
    page.unroute_all()
    walk.sees("An upload did not finish")

    def note(request: Any) -> None:
        if request.method == "POST":
            sent.append(request.url.partition("?")[0].rpartition("/")[2])

    page.on("request", note)
    upload()
    return sent


@pytest.mark.long
def test_an_image_goes_on_after_a_closed_lid(
    there: CloudApart, begin: Begin, tmp_path: Path
) -> None:
    data = random.Random(0).randbytes(9 * 2**20)
    for name in ("closed", "asleep"):
        (tmp_path / f"{name}.img").write_bytes(data)
    walk = begin()
    walk.go("Images")
    sent = interrupt(walk, lambda: walk.upload("Upload image", tmp_path / "closed.img"))
    walk.sees("Image uploaded")
    assert sent == ["begin", "part", "complete"]
    walk.page.context.set_offline(True)
    walk.upload("Upload image", tmp_path / "asleep.img")
    walk.sees("Trying again")
    walk.page.context.set_offline(False)
    for name in ("closed", "asleep"):
        walk.page.wait_for_selector(f"tr:has-text('{name}') .state.ok")
        (image,) = there.run(there.cloud.api("image").get, f"/v2/images?name={name}")["images"]
        assert image["os_hash_value"] == hashlib.new(image["os_hash_algo"], data).hexdigest()


@pytest.mark.long
def test_a_million_names_scroll_both_ways(
    walks: Begin, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def scroll_to(name: str, step: int) -> list[str]:
        assert walk.page.evaluate(_SCROLL, [name, step]) <= 801
        return walk.page.locator("tbody a").all_text_contents()

    with real_store(tmp_path / "data") as (cloud, url, passwords):
        new_bucket(walks(url, passwords), "million")
        cloud.stop()
    monkeypatch.setattr("benchmarks.cluster.filling.OBJECT_BYTES", 8)
    fill(tmp_path / "data", "AUTH_demo", "million", 10**6)
    with real_store(tmp_path / "data") as (_, url, passwords):
        walk = walks(url, passwords)
        walk.open("objects/million?after=997999")
        walk.tick("998003")
        ticked, *names = scroll_to("999999", 10**6)
        assert (ticked, names) == ("998003", [str(one) for one in range(int(names[0]), 10**6)])
        assert scroll_to("998000", -(10**6)) == [str(one) for one in range(998_000, 998_800)]
        assert walk.page.locator("tbody :checked").get_attribute("value") == "998003"
        walk.page.close()


@pytest.mark.long
def test_a_console_closes_when_its_user_signs_out(there: CloudApart, begin: Begin) -> None:
    server_id, walk = there.run(there.cloud.new_server, "left open"), begin()
    walk.open("console/serial?server=gone")
    walk.sees("could not be found")
    walk.open(f"console/serial?server={server_id}")
    walk.sees("Connected")
    walk.page.request.post(f"{walk.url}sign-out", headers={"sec-fetch-site": "same-origin"})
    walk.sees("Your session has ended")
    there.run(there.cloud.api("compute").do, "DELETE", f"/v2.1/servers/{server_id}")


def test_a_session_follows_its_browser_to_another_network(begin: Begin) -> None:
    walk = begin()
    walk.page.set_extra_http_headers({"x-forwarded-for": "192.0.2.1"})
    walk.page.goto(f"{walk.url}objects", wait_until="commit")
    walk.sees("New bucket")
    walk.page.wait_for_selector("atoll-search:defined")
    walk.fill("Name", "moved")
    walk.page.set_extra_http_headers({"x-forwarded-for": "198.51.100.1"})
    walk.press("Create bucket")
    walk.sees("Nothing here yet")


@pytest.mark.long
def test_without_script_on_a_telephone(begin: Begin) -> None:
    walk = begin(java_script_enabled=False, viewport={"width": 390, "height": 844})
    walk.press("Menu")
    walk.go("Buckets")
    new_bucket(walk, "plain")
    walk.page.set_input_files("[type=file]", {"name": "a.txt", "mimeType": "", "buffer": b"hello"})
    walk.press("Upload files")
    walk.go("a.txt")
    with walk.page.expect_download() as download:
        walk.go("Download")
    assert download.value.path().read_bytes() == b"hello"
    walk.press("Delete", "Delete a.txt", "Account", "Sign out demo")
    walk.sees("Sign in to Atoll")


@pytest.mark.long
@pytest.mark.parametrize("proxy", ["nginx", pytest.param("apache", marks=pytest.mark.long)])
def test_behind_the_proxies_of_the_manual(
    there: CloudApart, walks: Begin, proxy: str, tmp_path: Path
) -> None:
    server_id = there.run(there.cloud.new_server, proxy)
    with behind(proxy, there.cloud.url, tmp_path) as url:
        walk = walks(url, there.cloud.identity.passwords)
        new_bucket(walk, proxy)
        walk.upload("Upload files", {"name": "a", "mimeType": "", "buffer": bytes(1_200_000)})
        walk.sees("1.2 MB")
        walk.open(f"servers/{server_id}/console")
        walk.page.frame_locator("iframe").get_by_text("Connected", exact=True).wait_for()
        walk.go("Servers")
        walk.sees("Updated live")
        there.run(there.cloud.api("compute").do, "DELETE", f"/v2.1/servers/{server_id}")
        walk.sees("Start your first server")
        walk.page.close()
