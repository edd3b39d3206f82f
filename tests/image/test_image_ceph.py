"""Images as RADOS block devices, in a Ceph of one monitor and one OSD."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from uuid import uuid4

import pytest
import trio

from atoll.world import real_world
from image.settings import StoreSettings
from image.stores.rbd import RbdStore
from tests.cloud.running_cloud import wait_for
from tests.image.image_cloud import image_cloud
from tests.image.store_contract import DATA, try_store

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

CONFIGURATION = """[global]
fsid = {fsid}
mon host = v2:127.0.0.1:3300
public addr = 127.0.0.1
auth cluster required = none
auth service required = none
auth client required = none
osd pool default size = 1
osd crush chooseleaf type = 0
bluestore block size = 2147483648
mon data avail crit = 0
mon data = {folder}/mon
osd data = {folder}/osd
run dir = {folder}
crash dir = {folder}
admin socket = ""
log file = {folder}/$name.log
mon cluster log file = {folder}/cluster.log
"""


def run(file: Path, program: str, *words: str) -> bytes:
    return subprocess.check_output([program, "-c", file, *words], timeout=300)


@pytest.fixture
def ceph(tmp_path: Path) -> Iterator[Path]:
    """The configuration of a Ceph that has the pool "images"."""
    file, osd = tmp_path / "ceph.conf", str(uuid4())
    file.write_text(CONFIGURATION.format(fsid=uuid4(), folder=tmp_path))
    (tmp_path / "osd").mkdir()
    with ExitStack() as stack:

        def start(program: str, name: str, *words: str) -> None:
            run(file, program, "-i", name, "--mkfs", *words)
            daemon = stack.enter_context(subprocess.Popen([program, "-c", file, "-i", name, "-f"]))
            stack.callback(daemon.kill)

        start("ceph-mon", "a")
        run(file, "ceph", "osd", "new", osd)
        start("ceph-osd", "0", "--osd-uuid", osd)
        run(file, "ceph", "osd", "pool", "create", "images", "1")
        run(file, "rbd", "pool", "init", "images")
        yield file


def test_ceph_as_a_store(ceph: Path, tmp_path: Path) -> None:
    async def held() -> list[object]:
        return list(run(ceph, "rbd", "ls", "images").split())

    settings = StoreSettings(kind="rbd", pool="images", ceph_file=ceph)
    trio.run(try_store, RbdStore(real_world(), settings), held)
    stores = f'image.stores={{ceph={{kind="rbd", pool="images", ceph_file="{ceph}"}}}}'
    with image_cloud(tmp_path / "data", stores, default_store="ceph") as cloud:
        image = cloud.create()
        assert cloud.ask("PUT", image["file"], data=DATA).status_code == 204
        (name,) = run(ceph, "rbd", "ls", "images").decode().split()
        exported = run(ceph, "rbd", "export", f"images/{name}", "-")
        assert exported == cloud.ask("GET", image["file"]).content == DATA
        cloud.ask("DELETE", image["self"])
        wait_for(lambda: not run(ceph, "rbd", "ls", "images"))
