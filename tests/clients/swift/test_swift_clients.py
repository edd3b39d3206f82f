"""What Swift's users do with its features, by their programs: swift, rclone, restic, a browser.

rclone and restic are run where the machine has them; python-swiftclient always.
"""

import hmac
import io
import os
import random
import shutil
import subprocess
import sys
import tarfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from pathlib import Path
from urllib.parse import quote
from uuid import uuid4

import pytest
from swiftclient.client import Connection
from swiftclient.exceptions import ClientException
from swiftclient.utils import generate_temp_url

from tests.cloud.running_cloud import RunningCloud

pytestmark = pytest.mark.slow

SWIFT = Path(sys.executable).with_name("swift")
KEY = "a key"
needs_rclone = pytest.mark.skipif(not shutil.which("rclone"), reason="rclone is not installed")
needs_restic = pytest.mark.skipif(not shutil.which("restic"), reason="restic is not installed")


def run(
    cloud: RunningCloud, folder: Path, *command: str, more: Mapping[str, str] | None = None
) -> str:
    """Run a program with the credentials that a cloud wrote down; return what it printed."""
    done = subprocess.run(
        command,
        env={**os.environ, **cloud.credentials(), "HOME": str(folder), **(more or {})},
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    return done.stdout


def swift(cloud: RunningCloud, folder: Path, *arguments: str) -> str:
    """Run the `swift` command."""
    return run(cloud, folder, sys.executable, str(SWIFT), *arguments)


def fetch(url: str, **request: object) -> tuple[int, Mapping[str, str], bytes]:
    """Ask as a browser does, without a token."""
    asked = urllib.request.Request(url, **request)  # type: ignore[arg-type]
    try:
        with urllib.request.urlopen(asked, timeout=60) as answer:
            return answer.status, answer.headers, answer.read()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.headers, error.read()


@pytest.fixture
def connection(cloud: RunningCloud) -> Iterator[Connection]:
    """python-swiftclient, signed in."""
    known = cloud.credentials()
    connection = Connection(known["ST_AUTH"], known["ST_USER"], known["ST_KEY"])
    yield connection
    connection.close()


@pytest.fixture
def container(connection: Connection) -> str:
    """A new container."""
    name = f"c-{uuid4().hex}"
    connection.put_container(name)
    return name


@pytest.mark.proves("swiftclient", "objects", "listing", "metadata", "copy")
def test_objects(connection: Connection, container: str) -> None:
    names = [f"{number:02d} ☃" for number in range(25)]
    for name in names:
        connection.put_object(container, name, name, headers={"X-Object-Meta-Name": quote(name)})
    listed = connection.get_container(container, limit=10, full_listing=True)[1]
    assert [entry["name"] for entry in listed] == names
    connection.post_object(container, names[0], {"X-Object-Meta-Name": "other"})
    connection.copy_object(container, names[0], f"/{container}/copy")
    headers, body = connection.get_object(container, "copy", headers={"Range": "bytes=0-1"})
    assert (headers["x-object-meta-name"], body) == ("other", b"00")
    connection.delete_object(container, "copy")
    with pytest.raises(ClientException, match="404"):
        connection.head_object(container, "copy")


@pytest.mark.long
@pytest.mark.proves("swiftclient", "segments")
def test_a_file_in_segments(cloud: RunningCloud, tmp_path: Path, container: str) -> None:
    content = random.Random(0).randbytes(1_000_000)
    (tmp_path / "large").write_bytes(content)
    swift(cloud, tmp_path, "upload", "--use-dlo", "-S", "100000", container, "large")
    (tmp_path / "large").unlink()
    swift(cloud, tmp_path, "download", container, "large")
    assert (tmp_path / "large").read_bytes() == content
    assert len(swift(cloud, tmp_path, "list", f"{container}_segments").splitlines()) == 10
    swift(cloud, tmp_path, "delete", container)
    assert swift(cloud, tmp_path, "list", f"{container}_segments") == ""


@pytest.mark.long
@pytest.mark.proves("swiftclient", "segments")
def test_a_file_in_segments_with_a_static_manifest(
    cloud: RunningCloud, tmp_path: Path, connection: Connection, container: str
) -> None:
    content = random.Random(1).randbytes(1_000_000)
    (tmp_path / "large").write_bytes(content)
    upload = ("upload", "--use-slo", "-S", "100000", container, "large")
    swift(cloud, tmp_path, *upload)
    swift(cloud, tmp_path, *upload)  # again, over the same segments
    swift(cloud, tmp_path, *upload, "--skip-identical")
    (tmp_path / "large").unlink()
    swift(cloud, tmp_path, "download", container, "large")
    assert (tmp_path / "large").read_bytes() == content
    assert connection.head_object(container, "large")["x-static-large-object"] == "True"
    swift(cloud, tmp_path, "delete", container)
    assert swift(cloud, tmp_path, "list", f"{container}_segments") == ""


@pytest.mark.long
@pytest.mark.proves("swiftclient", "versions")
def test_versions(cloud: RunningCloud, tmp_path: Path, container: str) -> None:
    swift(cloud, tmp_path, "post", container, "-H", "X-Versions-Enabled: true")
    for content in ("one", "two"):
        (tmp_path / "file").write_text(content)
        swift(cloud, tmp_path, "upload", container, "file")
    swift(cloud, tmp_path, "delete", container, "file")
    listed = swift(cloud, tmp_path, "list", container, "--versions")
    assert listed.count("file") == 3
    versions = [line for line in listed.splitlines() if line.endswith("file")]
    oldest = next(word for word in versions[-1].split() if len(word) == 24)
    swift(cloud, tmp_path, "download", container, "file", "--version-id", oldest)
    assert (tmp_path / "file").read_text() == "one"


@pytest.mark.long
@pytest.mark.proves("swiftclient", "older_versions")
@pytest.mark.parametrize("flag", ["X-Versions-Location", "X-History-Location"])
def test_older_versions_in_their_own_container(
    cloud: RunningCloud, tmp_path: Path, connection: Connection, container: str, flag: str
) -> None:
    connection.put_container(f"{container}-old")
    swift(cloud, tmp_path, "post", container, "-H", f"{flag}: {container}-old")
    assert f"{container}-old" in swift(cloud, tmp_path, "stat", container)
    for content in ("one", "two"):
        (tmp_path / "file").write_text(content)
        swift(cloud, tmp_path, "upload", container, "file")
    assert swift(cloud, tmp_path, "list", f"{container}-old").startswith("004file/")
    swift(cloud, tmp_path, "delete", container, "file")
    kept = swift(cloud, tmp_path, "list", f"{container}-old").splitlines()
    if flag == "X-Versions-Location":
        swift(cloud, tmp_path, "download", container, "file")
        assert not kept
    else:
        assert len(kept) == 3
        swift(cloud, tmp_path, "copy", "-d", f"/{container}/file", f"{container}-old", kept[0])
        swift(cloud, tmp_path, "download", container, "file")
    assert (tmp_path / "file").read_text() == "one"


@pytest.mark.proves("swiftclient", "links")
def test_links(cloud: RunningCloud, tmp_path: Path, connection: Connection, container: str) -> None:
    etag = connection.put_object(container, "target", b"content", content_type="a/b")
    (tmp_path / "dynamic").touch()
    target = f"X-Symlink-Target: {container}/target"
    swift(cloud, tmp_path, "upload", container, "dynamic", "-H", target)
    static = {"X-Symlink-Target": f"{container}/target", "X-Symlink-Target-Etag": etag}
    connection.put_object(container, "static", b"", headers=static)
    for name in ("dynamic", "static"):
        swift(cloud, tmp_path, "download", container, name, "-o", "got")
        assert (tmp_path / "got").read_text() == "content"
    headers, body = connection.get_object(container, "static", query_string="symlink=get")
    assert (body, headers["x-symlink-target-etag"]) == (b"", etag)
    listed = {entry["name"]: entry for entry in connection.get_container(container)[1]}
    assert listed["dynamic"]["symlink_path"].endswith(f"/{container}/target")
    assert (listed["static"]["symlink_bytes"], listed["static"]["bytes"]) == (7, 0)
    connection.put_object(container, "target", b"other")
    assert connection.get_object(container, "dynamic")[1] == b"other"
    with pytest.raises(ClientException) as refused:
        connection.get_object(container, "static")
    assert refused.value.http_status == 409


@pytest.mark.proves("swiftclient", "temporary_urls")
def test_a_temporary_url(
    cloud: RunningCloud, tmp_path: Path, connection: Connection, container: str
) -> None:
    connection.put_object(container, "a b", b"content")
    connection.post_account({"X-Account-Meta-Temp-Url-Key": KEY})
    url, _ = connection.get_auth()
    root = url.removesuffix(path := url[url.index("/v1/") :])
    signed = swift(cloud, tmp_path, "tempurl", "GET", "60", f"{path}/{container}/a b", KEY).strip()
    status, headers, body = fetch(root + signed.replace(" ", "%20"))
    assert (status, body) == (200, b"content")
    assert headers["Content-Disposition"].startswith('attachment; filename="a b"')
    assert fetch(root + signed.replace(" ", "%20"), method="DELETE")[0] == 401
    put = generate_temp_url(f"{path}/{container}/new", 60, KEY, "PUT", digest="sha512")
    assert fetch(root + put, method="PUT", data=b"new")[0] == 201
    assert connection.get_object(container, "new")[1] == b"new"


@pytest.mark.proves("swiftclient", "browser_forms")
def test_a_form(connection: Connection, container: str) -> None:
    """What a browser sends for a page whose form was signed."""
    connection.post_container(container, {"X-Container-Meta-Temp-Url-Key": KEY})
    url, _ = connection.get_auth()
    expires = int(time.time()) + 60
    place = f"{url[url.index('/v1/') :]}/{container}/in/"
    signed = f"{place}\n\n100\n2\n{expires}".encode()
    fields = {
        "max_file_size": "100",
        "max_file_count": "2",
        "expires": str(expires),
        "signature": hmac.new(KEY.encode(), signed, "sha256").hexdigest(),
        'file"; filename="a.txt': "content",
    }
    parts = [
        f'--X\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
        for name, value in fields.items()
    ]
    kind = {"Content-Type": "multipart/form-data; boundary=X"}
    form = "".join([*parts, "--X--\r\n"])
    site = url.removesuffix(url[url.index("/v1/") :])
    assert fetch(site + place, method="POST", data=form.encode(), headers=kind)[0] == 201
    assert connection.get_object(container, "in/a.txt")[1] == b"content"
    forged = form.replace("100", "101")
    assert fetch(site + place, method="POST", data=forged.encode(), headers=kind)[0] == 401


@pytest.mark.proves("swiftclient", "quotas")
def test_a_quota(cloud: RunningCloud, tmp_path: Path, container: str) -> None:
    (tmp_path / "file").write_text("12345")
    swift(cloud, tmp_path, "post", container, "-m", "Quota-Bytes: 9")
    swift(cloud, tmp_path, "upload", container, "file", "--object-name", "one")
    with pytest.raises(AssertionError, match="413"):
        swift(cloud, tmp_path, "upload", container, "file", "--object-name", "two")
    assert swift(cloud, tmp_path, "list", container).split() == ["one"]


@pytest.mark.proves("swiftclient", "web_sites")
def test_a_web_site(connection: Connection, container: str) -> None:
    connection.put_object(container, "index.html", b"front", content_type="text/html")
    connection.put_object(container, "pics/1.png", b"png")
    headers = {
        "X-Container-Read": ".r:*,.rlistings",
        "X-Container-Meta-Web-Index": "index.html",
        "X-Container-Meta-Web-Listings": "true",
    }
    connection.post_container(container, headers)
    site = f"{connection.get_auth()[0]}/{container}"
    assert fetch(site)[2] == b"front", "after a redirect"
    assert b'<a href="./1%2Epng">1.png</a>' in fetch(f"{site}/pics")[2]
    assert fetch(f"{site}/none")[0] == 404


@pytest.mark.proves("swiftclient", "archives", "bulk_delete")
def test_an_archive(connection: Connection, container: str) -> None:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as tar:
        for number in range(200):
            member = tarfile.TarInfo(f"folder/{number:03d}")
            member.size = 1000 * (number % 3)
            tar.addfile(member, io.BytesIO(bytes(member.size)))
    told: dict[str, object] = {}
    connection.put_object(
        container,
        "",
        buffer.getvalue(),
        query_string="extract-archive=tar.gz",
        headers={"Accept": "application/json"},
        response_dict=told,
    )
    assert told["status"] == 200
    assert len(connection.get_container(container)[1]) == 200
    listed = "\n".join(f"{container}/folder/{number:03d}" for number in range(200))
    _, answer = connection.post_account(
        {"Content-Type": "text/plain", "Accept": "application/json"},
        query_string="bulk-delete",
        data=listed.encode(),
    )
    assert b'"Number Deleted": 200' in answer
    connection.delete_container(container)


@pytest.mark.proves("swiftclient", "bulk_delete")
def test_swift_delete_uses_what_the_cloud_offers(
    cloud: RunningCloud, tmp_path: Path, connection: Connection, container: str
) -> None:
    for number in range(30):
        connection.put_object(container, f"o{number}", b"x")
    assert len(swift(cloud, tmp_path, "delete", container).splitlines()) >= 30
    assert container not in swift(cloud, tmp_path, "list").splitlines()
    assert "bulk_delete" in swift(cloud, tmp_path, "capabilities")


@needs_rclone
@pytest.mark.proves("rclone", "sync", "copy", "segments")
def test_rclone(cloud: RunningCloud, tmp_path: Path, container: str) -> None:
    known = cloud.credentials()
    remote = {
        "RCLONE_CONFIG_ATOLL_TYPE": "swift",
        "RCLONE_CONFIG_ATOLL_AUTH": known["ST_AUTH"],
        "RCLONE_CONFIG_ATOLL_USER": known["ST_USER"],
        "RCLONE_CONFIG_ATOLL_KEY": known["ST_KEY"],
        "RCLONE_CONFIG_ATOLL_AUTH_VERSION": "1",
        "RCLONE_CONFIG_ATOLL_CHUNK_SIZE": "256k",
    }
    tree = tmp_path / "tree"
    (tree / "deep" / "er").mkdir(parents=True)
    chance = random.Random(1)
    for name, size in (("a", 0), ("deep/b ☃", 70_000), ("deep/er/large", 1_000_000)):
        (tree / name).write_bytes(chance.randbytes(size))

    def rclone(*arguments: str) -> str:
        return run(cloud, tmp_path, "rclone", *arguments, more=remote)

    place = f"atoll:{container}/in"
    rclone("sync", "tree", place)
    rclone("check", "tree", place, "--download")
    rclone("moveto", f"{place}/a", f"{place}/moved")
    assert sorted(rclone("lsf", "-R", "--files-only", place).splitlines()) == [
        "deep/b ☃",
        "deep/er/large",
        "moved",
    ]
    rclone("purge", f"atoll:{container}")


@needs_restic
@pytest.mark.proves("restic", "backup")
@pytest.mark.long
def test_restic(cloud: RunningCloud, tmp_path: Path, container: str) -> None:
    tree = tmp_path / "tree"
    tree.mkdir()
    for number in range(20):
        (tree / f"f{number}").write_bytes(random.Random(number).randbytes(50_000))
    secret = {
        "RESTIC_PASSWORD": "x",
        "RESTIC_REPOSITORY": f"swift:{container}:/backup",
        "RESTIC_CACHE_DIR": str(tmp_path / "cache"),
    }

    def restic(*arguments: str) -> str:
        return run(cloud, tmp_path, "restic", *arguments, more=secret)

    restic("init")
    restic("backup", "tree")
    restic("check", "--read-data")
    restic("restore", "latest", "--target", "restored")
    for path in tree.iterdir():
        assert (tmp_path / "restored" / "tree" / path.name).read_bytes() == path.read_bytes()
    restic("forget", "latest", "--keep-last", "1", "--prune")


@pytest.mark.proves("swiftclient", "expiry")
def test_an_object_that_expires(connection: Connection, container: str) -> None:
    connection.put_object(container, "o", b"x")
    url = f"{connection.get_auth()[0]}/{container}/o"
    connection.post_container(container, {"X-Container-Read": ".r:*"})
    assert fetch(url)[0] == 200
    connection.put_object(container, "o", b"x", headers={"X-Delete-After": "2"})
    deadline_s = time.monotonic() + 30
    while fetch(url)[0] == 200:
        assert time.monotonic() < deadline_s
    assert fetch(url)[0] == 404


@pytest.mark.proves("swift-recon", "monitoring")
@pytest.mark.long
def test_swift_recon(cloud: RunningCloud, tmp_path: Path) -> None:
    """Swift's own monitor, with rings that say where this cloud listens."""
    from swift.common.ring import RingBuilder

    (tmp_path / "swift.conf").write_text(
        "[swift-hash]\nswift_hash_path_suffix = x\n[storage-policy:0]\nname = gold\ndefault = yes\n"
    )
    for name in ("account", "container", "object"):
        builder = RingBuilder(2, 1, 1)
        device = {"region": 1, "zone": 1, "ip": "127.0.0.1", "port": cloud.port}
        builder.add_dev({**device, "device": "d0", "weight": 1, "replication_ip": "127.0.0.1"})
        builder.rebalance(seed=1)
        builder.get_ring().save(str(tmp_path / f"{name}.ring.gz"))
    command = (sys.executable, str(SWIFT.with_name("swift-recon")))
    asked = ("-r", "-u", "-d", "-l", "-q", "--sockstat", "--time", "--swift-versions", "--auditor")
    for server, more in (
        ("account", ()),
        ("container", ("--updater",)),
        ("object", ("--expirer",)),
    ):
        told = run(cloud, tmp_path, *command, server, "--swiftdir", str(tmp_path), *asked, *more)
        assert "[1m_load_avg]" in told
        assert "Disk usage: space used" in told
        assert "[tcp_in_use]" in told
        assert "1/1 hosts matched" in told, "on time"
        assert "ERROR" not in told
