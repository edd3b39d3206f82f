"""A cloud with a dashboard in this process: all services are real, and its hosts are simulated."""

from collections.abc import AsyncIterator, Callable, Iterator
from functools import partial
from hashlib import sha256
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from threading import Thread
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from jinja2 import Environment, FileSystemBytecodeCache
from playwright.sync_api import Browser

from tests.dashboard.dashboard_cloud import (
    ALL_BUT_THE_STORE,
    QCOW2,
    DashboardCloud,
    dashboard_cloud,
)
from tests.dashboard.walking import Walk, chromium
from tests.tiers import needs


@pytest.fixture(scope="session")
def compiled_templates(tmp_path_factory: pytest.TempPathFactory) -> FileSystemBytecodeCache:
    return FileSystemBytecodeCache(str(tmp_path_factory.mktemp("templates")))


@pytest.fixture(autouse=True)
def _templates_compile_once(
    compiled_templates: FileSystemBytecodeCache, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each test opens a new dashboard, which would compile the same templates again."""
    cached = partial(Environment, bytecode_cache=compiled_templates)
    monkeypatch.setattr("dashboard.rendering.Environment", cached)


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[DashboardCloud]:
    """A cloud without images, whose graphs show only the samples that a test stores."""
    async with dashboard_cloud(tmp_path) as cloud:
        # Otherwise a page would depend on whether a minute of the real clock has just ended.
        cloud.identity.apps["metering"].state.sample_guests = AsyncMock(return_value={})
        yield cloud


@pytest.fixture
async def small(tmp_path: Path) -> AsyncIterator[DashboardCloud]:
    """A cloud of identity and the store."""
    async with dashboard_cloud(tmp_path, without=ALL_BUT_THE_STORE) as cloud:
        yield cloud


@pytest.fixture(scope="module")
@needs("browser")
def browser() -> Iterator[Browser]:
    with chromium() as browser:
        yield browser


@pytest.fixture
def walks(browser: Browser) -> Iterator[Callable[..., Walk]]:
    """Return what signs in with a new browser; at the end none may have found anything wrong."""
    begun: list[Walk] = []

    def begin(url: str, passwords: Any, user: str = "demo", **context: Any) -> Walk:
        begun.append(Walk(browser, url, **context))
        begun[-1].sign_in(user, getattr(passwords, user))
        return begun[-1]

    yield begin
    for walk in begun:
        walk.page.context.close()
    complaints = [one for walk in begun for one in walk.complaints]
    assert not complaints, "\n".join(complaints)


@pytest.fixture(scope="module")
def mirror(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SimpleNamespace]:
    """A web server with an image at `url`, and the `settings` of a cloud that may fetch it."""
    folder = tmp_path_factory.mktemp("mirror")
    (folder / "disk.qcow2").write_bytes(QCOW2)
    (folder / "SHA256SUMS").write_text(f"{sha256(QCOW2).hexdigest()}  disk.qcow2\n")
    with HTTPServer(
        ("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=folder)
    ) as server:
        at = f"http://127.0.0.1:{server.server_port}"
        entry = f'title = "Harbour Linux"\nurl = "{at}/disk.qcow2"\nchecksums = "{at}/SHA256SUMS"'
        (folder / "catalog.toml").write_text(f"[harbour]\n{entry}")
        settings = {
            "image.catalog_file": str(folder / "catalog.toml"),
            "image.web_networks_allowed": ["127.0.0.1/32"],
            "image.web_ports_allowed": [server.server_port],
        }
        Thread(target=server.serve_forever).start()
        yield SimpleNamespace(url=f"{at}/disk.qcow2", settings=settings)
        server.shutdown()
