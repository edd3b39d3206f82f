"""The clients of NBD that people have, unmodified: libnbd's tools, nbdkit, fio and Linux."""

import json
import random
from pathlib import Path
from urllib.parse import urlsplit
from uuid import uuid4

import pytest

from storage.volume.model import AttachmentInfo
from storage.volume.printing import attach_lines
from tests.cloud.guest_kernel import ENVIRONMENT, run_in_guest
from tests.cloud.running_cloud import RunningCloud
from tests.cloud.volume_commands import ask, qemu_io, run

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

MIB = 2**20
SIZE_BYTES = 16 * MIB
COMMANDS = """
def refusal(command, *arguments):
    try:
        command(*arguments)
    except nbd.Error as error:
        return error.errno

size = h.get_size()
h.pwrite(b"a" * 20000, 1, nbd.CMD_FLAG_FUA)
h.zero(100, 4090)
h.zero(4096, 8192, nbd.CMD_FLAG_NO_HOLE)
h.zero(4096, 12288, nbd.CMD_FLAG_FAST_ZERO)
h.trim(4096, 16384)
h.cache(size, 0)
h.flush()
h.set_strict_mode(0)
assert refusal(h.pwrite, b"bb", size - 1) == "ENOSPC"
assert refusal(h.pread, 2, size - 1) == refusal(h.trim, size + 1, 0) == "EINVAL"
assert refusal(h.pwrite, b"b", 0, 1 << 9) == "EINVAL"
assert refusal(h.zero, 4096, 0, nbd.CMD_FLAG_NO_HOLE | nbd.CMD_FLAG_FAST_ZERO) == "ENOTSUP"
assert h.pread(size, 0) == (bytes(1) + b"a" * 4089 + bytes(100) + b"a" * 4002).ljust(size, bytes(1))
h.shutdown()
"""


def attach(cloud: RunningCloud, *, is_remote: bool) -> AttachmentInfo:
    name = uuid4().hex
    ask(cloud, lambda it: it.create(name, SIZE_BYTES))
    return ask(cloud, lambda it: it.attach(name, "client", is_remote=is_remote))


@pytest.fixture(params=["unix", "tls"])
def uri(request: pytest.FixtureRequest, running: RunningCloud) -> str:
    return attach(running, is_remote=request.param == "tls").uri or ""


@pytest.fixture
def image(tmp_path: Path) -> Path:
    """Data, a hole, and data."""
    data = random.Random(0).randbytes
    (tmp_path / "image").write_bytes(data(MIB) + bytes(SIZE_BYTES - 3 * MIB) + data(2 * MIB))
    return tmp_path / "image"


def content(uri: str, folder: Path) -> bytes:
    run("nbdcopy", uri, str(folder / "copy"))
    return (folder / "copy").read_bytes()


def test_nbdcopy_and_nbdinfo(uri: str, image: Path, tmp_path: Path) -> None:
    (told,) = json.loads(run("nbdinfo", "--json", uri))["exports"]
    for name in ("cache", "df", "fast_zero", "flush", "fua", "multi_conn", "trim", "zero"):
        assert told[f"can_{name}"]
    for flags, sizes_mib in ((["--allocated"], [16]), ([], [1, 13, 2])):
        run("nbdcopy", "--flush", "--connections=4", "--threads=4", *flags, str(image), uri)
        extents = json.loads(run("nbdinfo", "--map", "--json", uri))
        assert [one["length"] / MIB for one in extents] == sizes_mib
        assert content(uri, tmp_path) == image.read_bytes()


@pytest.mark.parametrize("is_structured", [False, True])
def test_nbdsh(uri: str, is_structured: bool) -> None:
    before = f"h.set_request_structured_replies({is_structured}); h.set_uri_allow_local_file(True)"
    steps = ("-c", before, "-c", f"h.connect_uri({uri!r})", "-c", COMMANDS)
    run("env", "PATH=/usr/bin", "nbdsh", *steps)  # it needs the system's Python


@pytest.mark.parametrize(
    ("filters", "parameters"),
    [
        ("", ""),
        ("blocksize", "minblock=512 maxdata=1536"),
        ("cache readahead", "cache=writeback"),
        ("fua nozero", "fuamode=force zeromode=emulate"),
        ("retry cacheextents multi-conn", ""),
    ],
)
def test_nbdkit_passes_a_volume_on(
    uri: str, image: Path, tmp_path: Path, filters: str, parameters: str
) -> None:
    script = f'nbdcopy --flush {image} "$uri" && qemu-img compare -f raw -F raw {image} "$uri"'
    flags = [f"--filter={one}" for one in filters.split()]
    where = f"uri={uri}".replace("?tls-", " tls-").split()  # it takes no folder from a URI
    run("nbdkit", "-U", "-", "--run", script, *flags, "nbd", *where, *parameters.split())
    assert content(uri, tmp_path) == image.read_bytes()


def test_fio_verifies_after_the_server_was_killed(cloud: RunningCloud) -> None:
    cloud.start()
    uri = attach(cloud, is_remote=False).uri or ""
    job = ("fio", "--name=x", "--ioengine=nbd", f"--uri={uri}", "--rw=randwrite", "--iodepth=16")
    job += ("--numjobs=4", "--size=4M", "--offset_increment=4M")
    job += ("--verify=crc32c", "--verify_state_save=0")
    run(*job, "--fsync=100")
    cloud.kill("nbd")
    ask(cloud, lambda it: it.volumes())
    run(*job, "--verify_only")
    qemu_io(uri, "write 9M 1")
    with pytest.raises(AssertionError, match="verify"):
        run(*job, "--verify_only")


def test_exports_are_listed(running: RunningCloud) -> None:
    made = attach(running, is_remote=False)
    assert made.export in run("nbdinfo", "--list", f"nbd+unix://?socket={made.socket}")
    environment = map("=".join, ENVIRONMENT.items())
    assert made.export in run("env", *environment, "nbd-client", "-unix", f"{made.socket}", "-list")


def test_linux_keeps_a_file_system_there(
    running: RunningCloud, image: Path, tmp_path: Path
) -> None:
    made = attach(running, is_remote=True)
    line = next(one for one in attach_lines("disk", made) if one.strip().startswith("nbd-client"))
    port = urlsplit(made.uri).port
    script = f"""
        busybox nc -ll -p {port} -e busybox nc 10.0.2.2 {port} &
        until busybox netstat -ltn | grep -q :{port}; do sleep 0.1; done
        {line}
        mkfs.ext4 -q /dev/nbd0
        mount --mkdir /dev/nbd0 /run/disk
        cp --sparse=always /mnt/image /run/disk
        fstrim /run/disk
        umount /run/disk
        nbd-client -d /dev/nbd0
    """
    run_in_guest(script, tmp_path)
    disk = str(tmp_path / "disk")
    run("nbdcopy", made.uri or "", disk)
    run("e2fsck", "-f", "-n", disk)
    run("debugfs", "-R", f"dump image {tmp_path}/back", disk)
    assert (tmp_path / "back").read_bytes() == image.read_bytes()
