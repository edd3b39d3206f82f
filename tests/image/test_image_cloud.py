"""Images in a real cloud: lent connections, processes that die, and the clients that people use."""

import hashlib
import json
import os
import random
import re
import signal
import socket
import ssl
from collections.abc import Iterator
from contextlib import aclosing
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

import pytest
import trustme

from atoll.world import real_world
from image.stores.s3 import S3Store
from storage.s3.replication.remote import RemoteBucket
from tests.cloud.running_cloud import wait_for
from tests.distinct import distinct_bytes
from tests.image.disk_images import DISK, converted
from tests.image.image_calls import PATCH
from tests.image.image_cloud import CLIENTS, ImageCloud, bad_line, image_cloud
from tests.image.store_contract import try_store
from tests.image.web_server import WebServer
from tests.tiers import needs

pytestmark = pytest.mark.slow

LARGE = distinct_bytes(40 * 2**20)
"""More than the buffers of a connection hold."""
SDK = """
import io, sys, openstack
cloud = openstack.connect()
for imports in (False, True):
    image = cloud.image.create_image(f"sdk{imports}", filename=sys.argv[1], use_import=imports)
    image = cloud.image.wait_for_status(cloud.image.get_image(image.id), "active", interval=1)
    cloud.image.download_image(image, output=(out := io.BytesIO()))
    assert out.getvalue() == open(sys.argv[1], "rb").read()
cloud.image.add_member(image, member_id="other")
assert cloud.image.update_member("other", image, status="accepted").status == "accepted"
assert [task.status for task in cloud.image.image_tasks(image)] == ["success"]
"""


@pytest.fixture(scope="module")
def web() -> Iterator[WebServer]:
    with WebServer() as server:
        yield server


@pytest.fixture(scope="module")
@needs("process")
def cloud(tmp_path_factory: pytest.TempPathFactory, web: WebServer) -> Iterator[ImageCloud]:
    folder = tmp_path_factory.mktemp("images")
    stores = f'image.stores={{folder={{kind="file", folder="{folder}/store"}}}}'
    with image_cloud(folder / "data", stores, **web.rules) as cloud:
        yield cloud


@pytest.fixture(scope="module")
@needs("process")
def with_tls(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ImageCloud]:
    folder, authority = tmp_path_factory.mktemp("tls"), trustme.CA()
    pem = folder / "server.pem"
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(pem)
    authority.cert_pem.write_to_path(folder / "ca.pem")
    tls = (f"server.tls_certificate={pem}", f"server.tls_key={pem}")
    with image_cloud(folder / "data", *tls, services="image,dashboard") as cloud:
        cloud.authority = str(folder / "ca.pem")
        yield cloud


def connect(cloud: ImageCloud) -> socket.socket:
    sock = socket.create_connection(("127.0.0.1", urlsplit(cloud.api).port), timeout=60)
    if cloud.authority is None:
        return sock
    context = ssl.create_default_context(cafile=cloud.authority)
    return context.wrap_socket(sock, server_hostname="127.0.0.1")


def begin_upload(cloud: ImageCloud, image: Any, head: str = "") -> socket.socket:
    """Return a connection on which `LARGE` was sent, and is due once more."""
    head = head or f"PUT /image{image['file']} HTTP/1.1\r\nX-Auth-Token: {cloud.token}"
    sock = connect(cloud)
    sock.sendall(
        f"{head}\r\nHost: {urlsplit(cloud.api).netloc}\r\n"
        f"Content-Type: application/octet-stream\r\nContent-Length: {2 * len(LARGE)}\r\n"
        "Expect: 100-continue\r\n\r\n".encode()
    )
    assert b" 100 " in sock.recv(1000)
    sock.sendall(LARGE)
    return sock


@pytest.mark.long
@pytest.mark.process
@pytest.mark.parametrize("kind", ["cloud", "with_tls"])
def test_bytes_flow_while_the_control_process_stands_still(
    request: pytest.FixtureRequest, kind: str
) -> None:
    cloud = request.getfixturevalue(kind)
    image, control = cloud.create(), cloud.pid("control")
    try:
        with begin_upload(cloud, image) as sock:
            os.kill(control, signal.SIGSTOP)
            sock.sendall(LARGE)
            os.kill(control, signal.SIGCONT)
            assert b" 204 " in sock.recv(1000)
        with cloud.ask("GET", image["file"], stream=True) as answer:
            first = answer.raw.read(1)
            os.kill(control, signal.SIGSTOP)
            is_same = first + answer.raw.read() == LARGE * 2
    finally:
        os.kill(control, signal.SIGCONT)
    assert is_same
    cloud.ask("GET", image["file"], stream=True).close()  # which is no error of the cloud's


@pytest.mark.long
def test_so_do_those_of_a_browser(with_tls: ImageCloud) -> None:
    cloud, origin = with_tls, with_tls.api.removesuffix("/image")
    image, control = cloud.create(), cloud.pid("control")
    parts, sizes = f"{image['self']}/parts", dict.fromkeys(("size", "part_size"), 2 * len(LARGE))
    cloud.ask("POST", parts, json=sizes)
    form = {"user": "admin", "password": cloud.credentials()["OS_PASSWORD"]}
    sent = {"data": form, "headers": {"Origin": origin, "User-Agent": ""}, "allow_redirects": False}
    cookies = cloud.ask("POST", "/../dashboard/sign-in", **sent).cookies.items()
    head = (
        f"POST /dashboard/images/part?upload={image['id']}&number=1 HTTP/1.1\r\n"
        f"Origin: {origin}\r\nCookie: {'; '.join(map('='.join, cookies))}"
    )
    with begin_upload(cloud, image, head) as sock:
        os.kill(control, signal.SIGSTOP)
        try:
            sock.sendall(LARGE)
        finally:
            os.kill(control, signal.SIGCONT)
        assert b" 200 " in sock.recv(1000)
    assert cloud.ask("GET", parts).json()["missing"] == []


def count_sockets(pid: int) -> int:
    return sum(path.is_socket() for path in Path(f"/proc/{pid}/fd").iterdir())


@pytest.mark.long
def test_the_process_that_terminates_tls_keeps_nothing(with_tls: ImageCloud) -> None:
    cloud, image = with_tls, with_tls.create()
    with begin_upload(cloud, image):
        cloud.kill("tls")
        wait_for(lambda: cloud.show(image)["status"] == "queued")
    pid = cloud.pid("tls")
    before = count_sockets(pid)  # not all descriptors: it opens its metrics after its listener
    for _ in range(3):
        connect(cloud).close()
        socket.create_connection(("127.0.0.1", urlsplit(cloud.api).port)).close()
        assert cloud.ask("PUT", "/v2/images/none/file", data=DISK).status_code == 404
    wait_for(lambda: count_sockets(pid) <= before)


@pytest.mark.long
def test_a_client_that_leaves_and_a_worker_that_dies(cloud: ImageCloud) -> None:
    image, before = cloud.create(), cloud.payload_files()
    begin_upload(cloud, image).close()
    wait_for(lambda: cloud.show(image)["status"] == "queued")
    with begin_upload(cloud, image) as sock:
        cloud.kill("worker-0")
        assert b" 503 " in sock.recv(1000)
    assert cloud.payload_files() <= before
    assert cloud.ask("PUT", image["file"], data=iter([b"in ", b"chunks"])).status_code == 204
    assert cloud.ask("GET", image["file"]).content == b"in chunks"


def kills(cloud: ImageCloud) -> list[str]:
    return [event["name"] for event in cloud.events() if event["event"] == "killing"]


@pytest.mark.process
def test_a_cloud_that_stops_during_an_upload_need_not_kill_a_process(tmp_path: Path) -> None:
    with image_cloud(tmp_path / "data") as cloud:
        image = cloud.create()
        with begin_upload(cloud, image):
            assert cloud.stop() == 0
        assert kills(cloud) == []
    with image_cloud(tmp_path / "data") as cloud:
        assert cloud.show(image)["status"] == "queued"
        assert cloud.ask("PUT", image["file"], data=DISK).status_code == 204
        assert cloud.ask("GET", image["file"]).content == DISK


@pytest.mark.long
@pytest.mark.process
def test_an_import_does_not_fail_because_the_workers_stop_first(tmp_path: Path) -> None:
    with WebServer() as web:
        web.is_open.clear()
        method = {"name": "web-download", "uri": web.put("disk", DISK)}
        deadline = "server.stop_deadline_s=20"  # longer than a job waits for a worker
        with image_cloud(tmp_path / "data", deadline, **web.rules) as cloud:
            image = cloud.create(disk_format="raw", container_format="bare")
            started = cloud.ask("POST", f"{image['self']}/import", json={"method": method})
            assert started.status_code == 202
            wait_for(lambda: web.asked)
            with connect(cloud) as sock:  # this request keeps the control process running
                sock.sendall(
                    f"POST /image/v2/images HTTP/1.1\r\nX-Auth-Token: {cloud.token}\r\n"
                    "Host: atoll\r\nContent-Type: application/json\r\nContent-Length: 2\r\n"
                    "Expect: 100-continue\r\n\r\n".encode()
                )
                assert b" 100 " in sock.recv(1000)
                assert cloud.stop() == 0
            assert kills(cloud) == []
        web.is_open.set()
        with image_cloud(tmp_path / "data", **web.rules) as cloud:
            wait_for(lambda: cloud.show(image)["status"] != "importing", patience_s=150)
            assert cloud.ask("GET", image["file"]).content == DISK


@pytest.mark.parametrize(
    ("size_mib", "cut"), [(40, {2}), pytest.param(2048, {1, 9, 30, 31, 64}, marks=pytest.mark.long)]
)
def test_an_upload_through_cuts(
    cloud: ImageCloud, tmp_path: Path, size_mib: int, cut: set[int]
) -> None:
    path, digest, noise = tmp_path / "disk", hashlib.sha512(), random.Random(4).randbytes(2**20 - 4)
    with path.open("wb") as file:
        for number in range(size_mib):
            file.write(piece := number.to_bytes(4) + noise)
            digest.update(piece)
    with bad_line(cloud, cut) as (url, sent):
        image_id = cloud.image("upload", path, OS_IMAGE_ENDPOINT_OVERRIDE=url)
        assert cloud.image("upload", path, OS_IMAGE_ENDPOINT_OVERRIDE=url) == image_id
    path.unlink()
    assert sent == {number: 1 + (number in cut) for number in range(1, max(cut) + 1)}
    assert cloud.ask("GET", f"/v2/images/{image_id}").json()["os_hash_value"] == digest.hexdigest()
    cloud.ask("DELETE", f"/v2/images/{image_id}")


async def test_an_s3_endpoint_as_a_store(cloud: ImageCloud) -> None:
    told, world = cloud.credentials(), real_world()
    keys = f"{told['AWS_ACCESS_KEY_ID']}:{quote(told['AWS_SECRET_ACCESS_KEY'], safe='')}"
    url = told["AWS_ENDPOINT_URL"].replace("//", f"//{keys}@") + "/images"

    async def held() -> list[object]:
        listed = [(await bucket.ask("GET", "", query)).body for query in ({}, {"uploads": ""})]
        return re.findall(rb"<Key>(.*?)</Key>", b"".join(listed))

    async with aclosing(RemoteBucket(world, url, 60)) as bucket:
        await bucket.ask("PUT", "")
        await try_store(S3Store(world, url), held)


@pytest.mark.long
def test_the_catalogue_command(cloud: ImageCloud, web: WebServer, tmp_path: Path) -> None:
    sums = web.put("SUMS", hashlib.sha512(DISK).hexdigest().encode())
    (file := tmp_path / "own.toml").write_text(
        f'bad = {{url = "{web.put("bad", b"x")}", checksums = "{sums}"}}\n'
        f'good = {{url = "{web.put("good", DISK)}", checksums = "{sums}"}}\n'
    )
    told = cloud.image("catalog", "--file", file, "--all", status=1)
    assert told.startswith("bad: failed: The checksum is wrong")
    assert cloud.image("catalog", "--file", file, "good").startswith("good: current")


@pytest.mark.long
def test_replication_to_a_cloud_with_tls(
    cloud: ImageCloud, with_tls: ImageCloud, tmp_path: Path
) -> None:
    image = cloud.create(name="twin", tags=["t"], os_hidden=True, **{"a/b": "c"})
    cloud.ask("PUT", image["file"], data=LARGE)
    other, file = with_tls, tmp_path / "other.env"
    file.write_text(f"{other.storage.credentials.read_text()}\nOS_CACERT={other.authority}\n")
    other.create(id=image["id"])  # as a run that broke off leaves it
    other.ask("POST", f"{image['self']}/parts", json={"size": len(LARGE)})
    other.ask("PUT", f"{image['self']}/parts/1", data=LARGE[: 2**25])
    other.kill("control")
    other.kill("worker-0")
    assert other.ask("GET", f"{image['self']}/parts").json()["missing"] == [2]
    for outcome in ("copied", "current"):
        assert cloud.image("replicate", "--to", file, "twin") == f"twin: {outcome}"
    cloud.ask("PATCH", image["self"], json=[{"op": "remove", "path": "/a~1b"}], headers=PATCH)
    cloud.ask("POST", f"{image['self']}/actions/deactivate")
    cloud.ask("PUT", cloud.create(name="new")["file"], data=DISK)
    told = cloud.image("replicate", "--to", file, "twin", "new")
    assert told.splitlines() == ["new: copied", "twin: changed"]
    copy = other.show(image)
    assert (copy["status"], copy["tags"], "a/b" in copy) == ("deactivated", ["t"], False)
    assert other.ask("GET", image["file"]).content == LARGE


@pytest.mark.long
def test_the_openstack_command_and_its_sdk(
    cloud: ImageCloud, web: WebServer, tmp_path: Path
) -> None:
    programs, file, copy = CLIENTS / "openstack" / "bin", tmp_path / "disk.qcow2", tmp_path / "copy"
    file.write_bytes(converted("qcow2"))

    def image(line: str) -> str:
        return cloud.run(programs / "openstack", "image", *line.split())

    image(f"create --disk-format qcow2 --file {file} one")
    image("set --property os_distro=debian --min-ram 64 --tag t --community one")
    assert image("list --community --tag t -f value -c Name") == "one"
    image(f"save --file {copy} one")
    assert copy.read_bytes() == file.read_bytes()
    made = [json.loads(image(f"create --disk-format qcow2 -f json {n}")) for n in ("two", "three")]
    image(f"stage --file {file} two")
    image("import two")
    image(f"import --method web-download --uri {web.put('disk', file.read_bytes())} three")
    made.append(cloud.create(name="four", disk_format="raw", container_format="bare"))
    (one,) = cloud.ask("GET", "/v2/images?name=one&visibility=all").json()["images"]
    remote = f"--remote-region {cloud.credentials()['OS_REGION_NAME']} --remote-image {one['id']}"
    image(f"import four --method glance-download {remote} --remote-service-interface public")
    for one in made:
        wait_for(lambda one=one: cloud.show({"self": f"/v2/images/{one['id']}"})["size"])
    assert "success" in image("task list")
    image("import two --method copy-image --store folder")
    wait_for(lambda: "folder,store" in image("show two"))
    image("delete --store folder two")
    assert "copy-image" in image("import info")
    cloud.run(programs / "openstack", "cached", "image", "queue", "two")
    assert made[0]["id"] in cloud.run(programs / "openstack", "cached", "image", "list")
    image("metadef namespace create mine")
    image("metadef namespace set --public mine")
    image("metadef property create --name p --title P --type string --schema {} mine")
    image("metadef property set --title Q mine p")
    assert "Q" in image("metadef property list mine")
    cloud.run(programs / "python", "-c", SDK, file)
