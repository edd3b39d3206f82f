"""Identity, images and a store in memory, in the test's own process."""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from image.declaration import SERVICE
from tests.identity.identity_cloud import IdentityCloud, Person, open_cloud
from tests.image.web_server import WebServer


@pytest.fixture
def web() -> Iterator[WebServer]:
    """A web server on loopback."""
    with WebServer() as server:
        yield server


@pytest.fixture
async def cloud(tmp_path: Path, web: WebServer) -> AsyncIterator[IdentityCloud]:
    """A cloud with images, which fetches from that server alone."""
    only_admins = dict.fromkeys(("create", "update", "delete"), ("admin",))
    settings = {
        **web.rules,
        "stores": {
            "folder": {"kind": "file", "folder": tmp_path / "folder", "weight": 1},
            "web": {"kind": "http"},
        },
        "property_rules": [
            {"names": "x_secret", "read": ["admin"]},
            {"names": "x_*", **only_admins},
        ],
        "size_bytes_max": 2**24,
        "unpacked_bytes_max": 2**23,
        "cache_bytes_max": 600_000,
        "catalog_file": tmp_path / "catalog.toml",
    }
    named = {f"image.{name}": value for name, value in settings.items()}
    async with open_cloud(tmp_path, named, image=SERVICE) as cloud:
        yield cloud


@pytest.fixture
def admin(cloud: IdentityCloud) -> Person:
    """Its administrator, at the images' API."""
    return cloud.admin_of("image")


@pytest.fixture
async def guest(cloud: IdentityCloud) -> Person:
    """The user of the project demo, at the images' API."""
    project = {"project": {"name": "demo", "domain": {"id": "default"}}}
    person = await cloud.person("demo", cloud.passwords.demo, project)
    return Person(cloud.apps["image"], person.token)
