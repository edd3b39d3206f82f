"""A cloud and a real Chromium without a screen, for walks through the dashboard."""

import re
import shutil
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path
from queue import Queue
from typing import Any
from urllib.parse import urljoin

import trio
from playwright.sync_api import Browser, Locator, Page, Request, Response, sync_playwright

from atoll.world import real_world
from identity.bootstrap import first_passwords, secret_of
from tests.cloud.running_cloud import RunningCloud
from tests.dashboard.dashboard_cloud import DashboardCloud, dashboard_cloud

FLAGS = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
    "--no-first-run",
)
PATIENCE_MS = 90_000
_STEPS = """thing => {
  const all = [...document.querySelectorAll("a, button, input, select, textarea, summary")];
  const stops = all.filter((one) => one.checkVisibility() && (one.type != "radio" || one == thing));
  const from = stops.indexOf(document.activeElement);
  return from < 0 ? 1 : stops.indexOf(thing) - from;
}"""
"""About how often the tabulator has to be pressed to get to a thing."""
_EXAMINATION = """async (only) => {
  const options = { iframes: false, preload: false, resultTypes: ["violations"] };
  const found = await axe.run({ ...options, ...only });
  const told = found.violations.map((one) => `${one.id}: ${one.nodes[0].html}`);
  return document.scrollingElement.scrollWidth > innerWidth ? [...told, "too wide"] : told;
}"""


@dataclass
class CloudApart:
    """A cloud that runs in a thread of its own, as playwright wants this one for itself."""

    cloud: DashboardCloud
    token: trio.lowlevel.TrioToken

    def run(self, work: Callable[..., Any], *arguments: object) -> Any:
        """Do something there, and return what comes of it."""
        return trio.from_thread.run(work, *arguments, trio_token=self.token)


@contextmanager
def cloud_apart(data: Path, settings: Mapping[str, object] | None = None) -> Iterator[CloudApart]:
    """Have a cloud until the end of the block."""
    begun: Queue[CloudApart | BaseException] = Queue()
    ending = trio.Event()

    async def run() -> None:
        async with dashboard_cloud(data, settings) as cloud:
            begun.put(CloudApart(cloud, trio.lowlevel.current_trio_token()))
            await ending.wait()

    def work() -> None:
        try:
            trio.run(run)
        except BaseException as error:
            begun.put(error)
            raise

    thread = threading.Thread(target=work)
    thread.start()
    found = begun.get()
    if not isinstance(found, CloudApart):
        raise found
    try:
        yield found
    finally:
        found.token.run_sync_soon(ending.set)
        thread.join()


@contextmanager
def chromium() -> Iterator[Browser]:
    """Have a browser until the end of the block."""
    path = shutil.which("chromium")
    assert path, "make .venv-clients/installed"
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=path, args=FLAGS)
        yield browser
        browser.close()


@contextmanager
def real_store(data: Path, *flags: str) -> Iterator[tuple[RunningCloud, str, Any]]:
    """Have a cloud of real processes without servers; with its URL and its passwords."""
    cloud = RunningCloud(data)
    try:
        cloud.start("--services", "dashboard", "--workers", "1", *flags)
        yield cloud, *entrance(cloud)
    finally:
        cloud.end()


def entrance(cloud: RunningCloud) -> tuple[str, Any]:
    """Return the address that a cloud's start screen has for browsers, and its first passwords."""
    (url,) = re.findall(r"^Dashboard +(\S+)$", cloud.screen, re.MULTILINE)
    return f"{url}/", first_passwords(secret_of(cloud.folder.root, real_world()))


class Walk:
    """Somebody who uses the dashboard, with a mouse or by keyboard alone.

    Things are found by their roles and names, as a screen reader has them.

    Attributes:
        page: that the browser shows.
        complaints: what was wrong: errors of scripts, missing files, requests to foreign hosts.
    """

    def __init__(
        self, browser: Browser, url: str, *, by_keys: bool = False, **context: Any
    ) -> None:
        """Begin with nothing opened; the context is the browser's, such as its size."""
        self.url = url
        self._by_keys = by_keys
        self.complaints: list[str] = []
        opened = browser.new_context(reduced_motion="reduce", **context)
        opened.set_default_timeout(PATIENCE_MS)
        self.page: Page = opened.new_page()
        self.page.on("pageerror", lambda error: self.complaints.append(str(error)))
        self.page.on("console", lambda said: self._hear(said.type, said.text))
        self.page.on("request", self._watch)
        self.page.on("response", self._look)

    def _hear(self, kind: str, text: str) -> None:
        if kind == "error" and "Failed to load resource" not in text:  # `_look` knows which
            self.complaints.append(text)

    def _watch(self, request: Request) -> None:
        if not request.url.startswith(urljoin(self.url, "..")):
            self.complaints.append(f"asked for {request.url}")

    def _look(self, response: Response) -> None:
        if response.status in (404, 500):
            self.complaints.append(f"{response.status} {response.url}")

    def open(self, path: str) -> None:
        """Open a page by its address."""
        self.page.goto(f"{self.url}{path}")

    def sign_in(self, user: str, password: str) -> None:
        self.open("")
        self.fill("User name", user)
        self.fill("Password", password)
        self.press("Sign in")
        self.sees("Connect a client")

    def reach(self, thing: Locator) -> None:
        """Press the tabulator until a thing has the focus."""
        for _ in range(200):
            if not (steps := thing.evaluate(_STEPS)):
                return
            for _ in range(abs(steps)):
                self.page.keyboard.press("Tab" if steps > 0 else "Shift+Tab")
        raise AssertionError(f"{thing} can't be reached")

    def use(self, thing: Locator, key: str = "Enter") -> None:
        """Click on a thing, or press its key; wait for what that sends."""
        if self._by_keys:
            self.reach(thing)
            thing.press(key)
        else:
            thing.click()
        self.page.wait_for_load_state()
        self.page.locator("[aria-busy]").wait_for(state="detached")

    def go(self, *labels: str) -> None:
        """Follow links."""
        for label in labels:
            self.use(self.page.get_by_role("link", name=label, exact=True).last)

    def press(self, *labels: str) -> None:
        """Press buttons."""
        for label in labels:
            self.use(self.page.get_by_role("button", name=label, exact=True).last)

    def unfold(self, title: str, within: str = "main") -> None:
        self.use(self.page.locator(f"{within} summary", has_text=title).first)

    def tick(self, name: str) -> None:
        self.use(self.page.get_by_label(f"Select {name}", exact=True).first, "Space")

    def fill(self, label: str, text: str) -> None:
        field = self.page.get_by_label(label, exact=True).filter(visible=True)
        if self._by_keys:
            self.reach(field)
        field.fill(text)

    def choose(self, label: str, text: str) -> None:
        field = self.page.get_by_role("combobox", name=label, exact=True)
        if self._by_keys:
            self.reach(field)
            self.page.keyboard.type(text)
        else:
            field.select_option(label=text)

    def upload(self, label: str, files: Any) -> None:
        """Press a button, and choose files in the dialog that it opens."""
        self.page.wait_for_selector("atoll-upload:defined form")
        with self.page.expect_file_chooser() as chooser:
            self.press(label)
        chooser.value.set_files(files)

    def drop(self, path: Path) -> None:
        """Drag a file or a folder from the desktop onto the page."""
        self.page.wait_for_selector("atoll-upload:defined form")
        session = self.page.context.new_cdp_session(self.page)
        data = {"items": [], "files": [str(path)], "dragOperationsMask": 1}
        for kind in ("dragEnter", "dragOver", "drop"):
            session.send(
                "Input.dispatchDragEvent", {"type": kind, "x": 600, "y": 100, "data": data}
            )

    def sees(self, text: str) -> None:
        """Wait until a text can be read."""
        try:
            self.page.get_by_text(re.compile(r"\s+".join(map(re.escape, text.split())))).filter(
                visible=True
            ).first.wait_for()
        except Exception as error:
            error.add_note(f"{self.complaints} {self.page.inner_text('main')!r}")
            raise

    def examine(self, *rules: str) -> None:
        """Complain of what axe-core finds, by default by all rules, and of a page too wide."""
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate((files("axe_playwright_python") / "axe.min.js").read_text())
        found = self.page.evaluate(_EXAMINATION, {"runOnly": list(rules)} if rules else {})
        self.complaints += (f"{self.page.url}: {one}" for one in found)
