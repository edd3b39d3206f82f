"""What a service declares is all that it needs: the library beside the real identity and store."""

import json
import sqlite3
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import requests

from identity.roster.folder import IdentityFolder
from storage.node.running import run_on_cloud
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.tiers import needs

pytestmark = pytest.mark.slow

FLAGS = (
    "--registry",
    "tests.atoll.web.beside_identity",
    "--workers",
    "1",
    "--set",
    "control.listen=127.0.0.1:0",
)


@pytest.fixture
@needs("process")
def cloud(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RunningCloud]:
    """A cloud whose processes find the library."""
    cloud = RunningCloud(tmp_path / "data")
    cloud.start(*FLAGS)
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


class Client:
    """The administrator, at work in one project."""

    def __init__(self, cloud: RunningCloud, project: str) -> None:
        clouds = json.loads(IdentityFolder(cloud.folder.root).clouds.read_text())["clouds"]
        told = clouds["atoll"]["auth"]
        user = {key: told[key] for key in ("username", "password")}
        identity = {"name": user["username"], "password": user["password"]}
        auth = {
            "identity": {
                "methods": ["password"],
                "password": {"user": {**identity, "domain": {"id": "default"}}},
            },
            "scope": {"project": {"name": project, "domain": {"id": "default"}}},
        }
        self.keystone = f"http://127.0.0.1:{control_port(cloud)}/identity/v3"
        answer = requests.post(f"{self.keystone}/auth/tokens", json={"auth": auth}, timeout=30)
        assert answer.status_code == 201, answer.text
        self.token = answer.json()["token"]
        self.head = {"X-Auth-Token": answer.headers["X-Subject-Token"]}

    def url(self, type_: str, interface: str = "public") -> str:
        """Return the one address that the catalogue has of a type."""
        (service,) = [one for one in self.token["catalog"] if one["type"] == type_]
        (url,) = [one["url"] for one in service["endpoints"] if one["interface"] == interface]
        return str(url)

    def ask(self, method: str, url: str, body: Mapping[str, Any] | None = None) -> Any:
        answer = requests.request(method, url, json=body, headers=self.head, timeout=30)
        assert answer.ok, answer.text
        return answer.json() if answer.content else None


def control_port(cloud: RunningCloud) -> int:
    return int(wait_for(lambda: cloud.role("control")["status"].get("port")))


@pytest.mark.long
def test_a_service_is_found_and_its_things_go_with_their_project(cloud: RunningCloud) -> None:
    admin = Client(cloud, "admin")
    project = {"project": {"name": "doomed"}}
    doomed = admin.ask("POST", f"{admin.keystone}/projects", project)["project"]["id"]
    roles = admin.ask("GET", f"{admin.keystone}/roles?name=admin")["roles"]
    user = admin.token["user"]["id"]
    grant = f"{admin.keystone}/projects/{doomed}/users/{user}/roles/{roles[0]['id']}"
    admin.ask("PUT", grant)

    tenant = Client(cloud, "doomed")
    library = tenant.url("library")
    assert library == tenant.url("libraryv1", "internal")
    tenant.ask("POST", f"{library}/books", {"book": {"title": "Ulysses"}})
    tenant.ask("PUT", f"{tenant.url('object-store')}/photos")
    account = f"AUTH_{doomed}"
    assert run_on_cloud(cloud.folder.root, lambda it: it.node.store.account(account)) is not None
    admin.ask("POST", f"{library}/books", {"book": {"title": "Emma"}})

    admin.ask("DELETE", f"{admin.keystone}/projects/{doomed}")
    books = f"{library}/books"
    assert [one["title"] for one in admin.ask("GET", books)["books"]] == ["Emma"]
    assert "ulysses" not in titles(cloud)
    assert run_on_cloud(cloud.folder.root, lambda it: it.node.store.account(account)) is None


def titles(cloud: RunningCloud) -> set[str]:
    """Return the ids of all books, whoever they belong to."""
    with sqlite3.connect(cloud.folder.root / "sql" / "library.sqlite") as connection:
        return {row[0] for row in connection.execute("SELECT id FROM books")}
