"""The block stores that are compared. They run in a sandbox, which ends their processes."""

from __future__ import annotations

import json
import os
import subprocess
from contextlib import suppress
from pathlib import Path
from uuid import uuid4

import trio

from atoll.world import real_world
from benchmarks.cloud import ATOLL, Cloud, enable_node_tls
from benchmarks.load import HOST, MIB, Process, free_port
from storage.node.running import find_node
from storage.volume.client import VolumeClient
from tests.cloud.running_cloud import wait_for

SIZE_MIB = 512
NAME = "disk"
DEADLINE_S = 300
OSD_MIB = 3 * SIZE_MIB
CEPH_CONFIGURATION = """[global]
fsid = {fsid}
mon host = v2:127.0.0.1:3300
public addr = 127.0.0.1
keyring = {folder}/keyring
ms cluster mode = secure
osd crush chooseleaf type = 0
osd pool default size = 3
osd pool default pg autoscale mode = off
bluestore block size = {osd_bytes}
bluestore debug enforce settings = ssd
bluestore cache autotune = false
bluestore cache size = 1073741824
bluestore cache kv ratio = 0.1
bluestore cache meta ratio = 0.2
rbd cache = false
mon data avail crit = 0
mon data = {folder}/mon
osd data = {folder}/osd-$id
run dir = {folder}
crash dir = {folder}
log file = {folder}/$name.log
mon cluster log file = {folder}/cluster.log
"""
CEPH_LOGS = ("bdev", "bluefs", "bluestore", "ms", "objecter", "optracker", "osd", "rbd", "rocksdb")


def output(*words: object) -> str:
    """Run a program, and return what it printed."""
    command = list(map(str, words))
    done = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command[:3])} failed: {done.stderr or done.stdout}")
    return done.stdout


class Store:
    """A server of one volume.

    Attributes:
        target: fio's flags for the volume.
        needs_flush: whether an acknowledged write can still be lost.
    """

    target: tuple[str, ...]
    needs_flush = True

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._daemons: list[subprocess.Popen[bytes]] = []
        folder.mkdir()

    def _spawn(self, *words: object) -> None:
        with (self.folder / "log").open("ab") as log:
            # Linux shares the cores among sessions, and each node of Atoll has its own.
            daemon = subprocess.Popen(
                list(map(str, words)), stdout=log, stderr=log, start_new_session=True
            )
        self._daemons.append(daemon)

    def processes(self) -> list[Process]:
        """Return all its processes."""
        return [process for root in self._daemons for process in Process(root.pid).family()]

    def cpu_s(self) -> float:
        """Return their CPU time."""
        return sum(process.cpu_s() for process in self.processes())

    def written_bytes(self) -> int:
        """Return how much they have sent to the disks; see proc_pid_io(5)."""
        texts = (Path(f"/proc/{process.pid}/io").read_text() for process in self.processes())
        return sum(int(text.partition("\nwrite_bytes:")[2].split()[0]) for text in texts)

    def settle(self) -> None:
        """Wait for the background work that writes have caused."""
        output("sync", "--file-system", self.folder)

    def drop_caches(self) -> None:
        """Make the next reads go to the disk."""
        for folder, _, names in os.walk(self.folder):
            for path in filter(Path.is_file, (Path(folder, name) for name in names)):
                with suppress(FileNotFoundError), path.open("rb") as file:
                    os.fdatasync(file)
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def close(self) -> None:
        """Stop its processes."""
        for daemon in self._daemons:
            daemon.kill()
            daemon.wait()


class QemuNbd(Store):
    """A raw file behind the page cache."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        image, socket = folder / "image", folder / "socket"
        output("truncate", f"--size={SIZE_MIB}M", image)
        self._spawn("qemu-nbd", "--format=raw", "--cache=writeback", "-t", "-k", socket, image)
        wait_for(socket.exists)
        self.target = ("--ioengine=nbd", f"--uri=nbd+unix:///?socket={socket}")


class Ceph(Store):
    """A monitor and three OSDs."""

    target = ("--ioengine=rbd", "--clientname=admin", "--pool=rbd", f"--rbdname={NAME}")
    needs_flush = False

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        text = CEPH_CONFIGURATION.format(fsid=uuid4(), folder=folder, osd_bytes=OSD_MIB * MIB)
        file = folder / "ceph.conf"
        file.write_text(text + "".join(f"debug {name} = 0/0\n" for name in CEPH_LOGS))
        os.environ["CEPH_CONF"] = str(file)  # fio has no flag for it
        self._create_keys()
        self._start("ceph-mon", "a")
        for number in range(3):
            block, uuid = folder / f"osd-{number}" / "block", uuid4()
            block.parent.mkdir()
            # In a sparse file, each of Ceph's syncs would also wait for the file system's journal.
            output("dd", "if=/dev/zero", f"of={block}", "bs=1M", f"count={OSD_MIB}", "oflag=direct")
            output("ceph", "osd", "new", uuid, number)
            self._start("ceph-osd", number, "--osd-uuid", uuid)
        wait_for(lambda: " 3 up " in output("ceph", "osd", "stat"), DEADLINE_S)
        output("ceph", "osd", "pool", "create", "rbd", 32)
        output("rbd", "create", f"--size={SIZE_MIB}M", NAME)

    def _create_keys(self) -> None:
        """Give each daemon and the client a key; Ceph encrypts only between those that have one."""
        keyring = self.folder / "keyring"
        output("ceph-authtool", "--create-keyring", keyring)
        rights = ("--cap", "mon", "allow *", "--cap", "osd", "allow *")
        for name in ("mon.", "client.admin", "osd.0", "osd.1", "osd.2"):
            output("ceph-authtool", keyring, "--gen-key", "--name", name, *rights)

    def _start(self, daemon: str, name: object, *flags: object) -> None:
        output(daemon, "-i", name, "--mkfs", *flags)
        self._spawn(daemon, "-i", name, "-f")

    def drop_caches(self) -> None:
        """Empty BlueStore's caches; it bypasses the page cache."""
        output("ceph", "tell", "osd.*", "cache", "drop")


class Atoll(Store):
    """Nodes with one device each; the volume is attached to the first."""

    def __init__(self, folder: Path, nodes: int, policy: str = "") -> None:
        super().__init__(folder)
        several = ("--nodes", str(nodes)) if nodes > 1 else ()
        policies = ("--policy", str(nodes), "--policy", f"volumes={policy}") if policy else ()
        self._clouds = [cloud := Cloud(folder / "data", ("--devices", "1", *several, *policies))]
        cloud.start()
        self._node = self._first = find_node(cloud.data).root
        if policy:
            self._atoll("volume", "policy", "volumes")
        trio.run(self._client().create, NAME, SIZE_MIB * MIB)
        self._attach()

    def _atoll(self, *words: object) -> str:
        return output(ATOLL, *words, "--data", self._node)

    def _client(self) -> VolumeClient:
        return VolumeClient(real_world().network, self._node)

    def _attach(self) -> None:
        uri = trio.run(self._client().attach, NAME, "default").uri
        self.target = ("--ioengine=nbd", f"--uri={uri}")

    def _detach(self) -> None:
        trio.run(self._client().detach, NAME, "default")
        wait_for(lambda: not any(self._first.parent.glob("*/devices/*/open/*")), DEADLINE_S)

    def settle(self) -> None:
        """Close all segments."""
        self._detach()
        self._attach()

    def attach_over_tcp(self) -> None:
        """Serve the volume as to a machine outside the cluster, with TLS."""
        self._detach()
        attachment = json.loads(self._atoll("volume", "attach", NAME, "--tcp", "--json"))
        uri, _, certificates = attachment["uri"].partition("?tls-certificates=")
        # fio lets libnbd read only its default folder. The mount stays inside the sandbox.
        trusted = Path("/etc/pki/libnbd")
        trusted.mkdir(parents=True, exist_ok=True)
        output("mount", "--bind", certificates, trusted)
        self.target = ("--ioengine=nbd", f"--uri={uri}")

    def attach_with_copy(self) -> None:
        """Move the attachment back to the first node."""
        self._detach()
        self._node = self._first
        self._attach()

    def attach_without_copy(self) -> None:
        """Add a node that has no device, and move the attachment there."""
        self._detach()
        token = self._atoll("cluster", "token").split()[-1]
        peer = json.loads((self._first / "node.json").read_text())["address"]
        self._node = self.folder / "diskless"
        enable_node_tls(self._node)
        flags = ("--name", "diskless", "--devices", 0, "--address", f"{HOST}:{free_port()}")
        self._atoll("node", "join", peer, "--token", token, *flags)
        self._clouds.append(Cloud(self._node, ()))
        self._clouds[-1].start()
        self._attach()

    def processes(self) -> list[Process]:
        """Return the processes of all nodes."""
        return [process for cloud in self._clouds for process in cloud.processes()]

    def close(self) -> None:
        """Stop all nodes."""
        for cloud in reversed(self._clouds):
            cloud.stop()
