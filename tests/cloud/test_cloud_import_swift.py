"""A real Swift is imported while a client reads and writes through Atoll."""

import json
import shutil
import time
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

import pytest

from benchmarks.cloud import request
from benchmarks.load import HOST
from benchmarks.peers.stores import SECRET, USER, run_swift
from tests.cloud.running_cloud import RunningCloud
from tests.tiers import needs

pytestmark = pytest.mark.long
CONTAINERS = ("files", "history", "segments")
_SHOWN = ("x-object-", "x-delete-at", "x-static-", "x-symlink-", "content-t", "content-di", "etag")


class Account:
    """An account of either side."""

    def __init__(self, port: int, user: str, key: str) -> None:
        _, headers, _ = request(port, "GET", "/auth/v1.0", {"X-Auth-User": user, "X-Auth-Key": key})
        self.port = port
        self.path = urlsplit(headers["X-Storage-Url"]).path
        self._token = {"X-Auth-Token": headers["X-Auth-Token"]}

    def send(self, method: str, path: str, body: bytes = b"", **named: str) -> tuple[Any, bytes]:
        sent = {name.replace("_", "-"): value for name, value in named.items()}
        target = self.path + quote(path, safe="/?=&")
        status, headers, data = request(self.port, method, target, self._token | sent, body)
        assert status < 300, (method, path, status, data)
        return {name.lower(): value for name, value in headers.items()}, data

    def view(self) -> dict[str, Any]:
        """Return all that clients see of the objects and their versions."""
        view: dict[str, Any] = {}
        fields = ("name", "bytes", "slo_etag", "content_type", "last_modified", "version_id")
        for container in CONTAINERS:
            versions = "&versions" if container == "history" else ""
            for line in json.loads(self.send("GET", f"/{container}?format=json{versions}")[1]):
                path = f"/{container}/{line['name']}"
                path += f"?version-id={line['version_id']}" if versions else ""
                view[path] = {name: line.get(name) for name in fields}
                if "x-deleted" not in line["content_type"]:
                    headers, view[path]["body"] = self.send("GET", path)
                    view[path] |= {k: v for k, v in headers.items() if k.startswith(_SHOWN)}
                    view[path]["modified"] = headers["last-modified"]
        return view


@pytest.fixture
@needs("process")
def swift(tmp_path: Path) -> Iterator[Account]:
    if not shutil.which("memcached"):
        pytest.skip("memcached is not installed")
    (tmp_path / "swift").mkdir()
    with run_swift(tmp_path / "swift", "cache tempauth slo dlo versioned_writes symlink") as keys:
        account = Account(keys.port, keys.access_key, keys.secret)
        fill(account)
        yield account


def fill(old: Account) -> None:
    old.send("PUT", "/files", X_Container_Read=".r:*,.rlistings", X_Container_Meta_Colour="red")
    old.send("PUT", "/segments", X_Container_Write="other:user")
    old.send("PUT", "/history", X_Versions_Enabled="true")
    old.send("POST", "", X_Account_Meta_Temp_Url_Key="key")
    for number in range(12):
        old.send("PUT", f"/files/dir/é {number:02}", b"%d" % number * 9000, X_Object_Meta_N="1")
        old.send("PUT", f"/history/{number % 3}", b"%d" % number)
    old.send("DELETE", "/history/2")
    old.send("POST", "/files/dir/é 00", X_Object_Meta_Posted="1", Content_Disposition="inline")
    old.send("PUT", "/files/expires", b"soon", X_Delete_At=str(int(time.time()) + 9000))
    for number in range(3):
        old.send("PUT", f"/segments/s/{number}", b"%d" % number * 3_000_000)
    manifest = [{"path": f"/segments/s/{number}"} for number in range(3)]
    nested = [{"path": "/files/static", "range": "5-3000004"}, {"data": b64encode(b"x").decode()}]
    for path, entries in (
        ("files/static", manifest),
        ("files/nested", nested),
        ("history/s", manifest),
    ):
        body = json.dumps(entries).encode()
        old.send("PUT", f"/{path}?multipart-manifest=put", body, Content_Type="video/mp4")
    old.send("PUT", "/files/dynamic", X_Object_Manifest="segments/s/")
    old.send("PUT", "/files/link", X_Symlink_Target="files/expires")


@pytest.mark.parametrize("layout", ["--workers 2", "--nodes 3 --policy 3"])
def test_swift_is_imported_while_a_client_uses_it(
    cloud: RunningCloud, swift: Account, tmp_path: Path, layout: str
) -> None:
    cloud.start(*layout.split())
    new = Account(cloud.port, cloud.credentials()["ST_USER"], cloud.credentials()["ST_KEY"])
    before = swift.view()
    (tmp_path / "secret").write_text(SECRET)
    run = ["import", "run", "old", "--swift", "--from", f"http://{HOST}:{swift.port}/auth/v1.0"]
    run += ["--user", f"{USER}:{USER}", "--secret-file", str(tmp_path / "secret")]
    plan = json.loads(cloud.atoll(*run, "--plan", "--json").stdout)
    assert ([one["name"] for one in plan["buckets"]], plan["omissions"]) == ([*CONTAINERS], [])

    assert cloud.atoll("keeper", "pause", "importer").returncode == 0
    started = cloud.atoll(*run, "--no-wait")
    assert started.returncode == 0, started.stderr
    assert new.view() == before, "all falls through"
    oldest = [path for path in before if path.startswith("/history/0")][-1]
    changed = [oldest, "/files/dir/é 01", "/files/dir/é 02", "/files/dir/é 03"]
    new.send("DELETE", changed[0])
    new.send("DELETE", changed[1])
    new.send("PUT", changed[2], b"here")
    new.send("POST", changed[3], X_Object_Meta_N="2")
    during = new.view()
    assert changed[0] not in during
    assert changed[1] not in during
    assert (during[changed[2]]["body"], during[changed[3]]["x-object-meta-n"]) == (b"here", "2")
    assert without(during, changed) == without(before, changed)

    assert cloud.atoll("keeper", "resume", "importer").returncode == 0
    assert new.view() == during
    for flags in ((), ("--verify",), ()):
        done = cloud.atoll("import", "run", "old", *flags)
        assert done.returncode == 0, done.stdout + done.stderr
    assert cloud.atoll("import", "finish", "old").returncode == 0
    assert new.view() == during
    for path, name in (
        ("", "x-account-meta-temp-url-key"),
        ("/files", "x-container-meta-colour"),
        ("/segments", "x-container-write"),
    ):
        assert new.send("HEAD", path)[0][name] == swift.send("HEAD", path)[0][name]
    assert request(cloud.port, "GET", f"{new.path}/files/expires")[2] == b"soon", "it is public"


def without(view: dict[str, Any], paths: list[str]) -> dict[str, Any]:
    return {path: seen for path, seen in view.items() if path not in paths}
