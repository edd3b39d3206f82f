"""The files of full segments become payloads, which the store verifies like any other."""

import pytest

from storage.device.payload import is_intact
from storage.volume.segments.layout import Layout
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import ask, run

SIZE_BYTES = 160 * 2**20


@pytest.mark.long
def test_large_writes_stay_in_their_files(tmp_path):
    """With four nodes, the owner is not a voter of every segment."""
    cloud = RunningCloud(tmp_path / "data")
    owner = RunningCloud(cloud.folder.node(0).root)

    def fio(kind):
        job = f"--rw={kind} --bs=1m --fsync=8 --verify=crc32c --verify_state_save=0"
        run("fio", "--name=job", "--ioengine=nbd", f"--uri={uri}", *job.split())

    def files(pattern):
        return list(cloud.folder.root.glob(f"*/devices/*/{pattern}"))

    try:
        cloud.start("--services", "storage", "--nodes", "4", "--devices", "1", "--workers", "1")
        ask(owner, lambda it: it.create("disk", SIZE_BYTES))
        uri = ask(owner, lambda it: it.attach("disk", "guest")).uri
        fio("write")
        inodes = {path.stat().st_ino for path in files("open/*")}
        ask(owner, lambda it: it.detach("disk", "guest"))
        wait_for(lambda: not files("open/*"), 120)
        sizes = {path: path.stat().st_size for path in files("payload/??/*")}
        names = {path.name for path, size in sizes.items() if size > Layout().size_bytes}
        assert len(names) >= 3
        for name in names:
            replicas = files(f"payload/??/{name}")
            (image,) = {path.read_bytes() for path in replicas}
            assert (len(replicas), is_intact(image, image[-16:])) == (3, True)
            assert sum(path.stat().st_ino in inodes for path in replicas) >= 2
        uri = ask(owner, lambda it: it.attach("disk", "guest")).uri
        for number, path in enumerate(replicas, 1):
            with path.open("r+b") as file:
                file.seek(Layout().block_offset(2000 * number))
                file.write(b"damage" if number < 3 else b"")
        fio("read")
    finally:
        cloud.end()
