"""The volumes of a running store, as the conformance tests create, reach and read them."""

import os
import re
import shlex
import subprocess
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from atoll.data_folder import DataFolder
from storage.volume.model import AttachmentInfo
from storage.volume.printing import attach_lines
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import ask, volume
from tests.conformance.blocks import SIZE_BYTES, Blocks

FIRST = Blocks(seed=1)
SECOND = Blocks(seed=2, base=FIRST)
"""Scattered overwrites of FIRST, which leave a volume's data in several layers."""
SETTINGS = "[supervisor]\nrestart_delay_s_max = 0.1\n"
"""The only change to the defaults. Without it, each `drop_caches` would double the next delay."""


def configured_folder(parent: Path) -> Path:
    """Create a data folder with SETTINGS."""
    (folder := DataFolder(parent / "data")).root.mkdir()
    folder.config_file.write_text(SETTINGS)
    return folder.root


def new_name() -> str:
    """Return a name that no volume or backup has."""
    return f"v{uuid.uuid4().hex[:12]}"


@dataclass(frozen=True)
class Store:
    """One node of a running store."""

    node: RunningCloud

    def create(self, size_bytes: int = SIZE_BYTES, *, is_encrypted: bool = False) -> str:
        """Create an empty volume, and return its name."""
        name = new_name()
        ask(self.node, lambda client: client.create(name, size_bytes, is_encrypted=is_encrypted))
        return name

    def attach(self, name: str, **options: object) -> AttachmentInfo:
        """Add an attachment to a volume."""
        return ask(self.node, lambda client: client.attach(name, new_name(), **options))

    def write(self, name: str, blocks: Blocks) -> None:
        """Write to a volume through the Unix socket, and detach it again."""
        attachment = self.attach(name)
        blocks.write(attachment.uri)
        ask(self.node, lambda client: client.detach(name, attachment.name))

    def command(self, *arguments: object) -> object:
        """Run `atoll volume`, and return its JSON."""
        return volume(self.node, *map(str, arguments))

    def drop_caches(self) -> None:
        """Make the next read come from the devices, through block maps that are loaded anew."""
        self.node.kill("nbd")
        evict(self.node.storage.devices)
        self.node.wait_until_running()

    def check_socket(self, name: str, blocks: Blocks) -> None:
        """Check a volume through the Unix socket."""
        self.drop_caches()
        blocks.check(self.attach(name, is_read_only=True).uri)

    def check_export(self, name: str, blocks: Blocks) -> None:
        """Check a volume through `atoll volume export`, for data that came in by the socket."""
        self.drop_caches()
        with tempfile.TemporaryDirectory() as folder:
            self.command("export", name, path := Path(folder, "volume.raw"))
            blocks.check(path.read_bytes())


def evict(folder: Path) -> None:
    """Drop the files below a folder from the page cache."""
    for parent, _, names in os.walk(folder):
        for path in filter(Path.is_file, (Path(parent, name) for name in names)):
            with suppress(FileNotFoundError), path.open("rb") as file:
                os.fdatasync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def printed_options(attachment: AttachmentInfo, program: str) -> list[str]:
    """Return the options that `atoll volume attach` prints for one of QEMU's programs."""
    (line,) = (line for line in attach_lines("disk", attachment) if f"  {program} " in line)
    return shlex.split(line)[2:]


@contextmanager
def qemu_client(attachment: AttachmentInfo, port: int = 0) -> Iterator[str]:
    """Connect QEMU to an export, optionally at another port, and yield a URI that leads to QEMU.

    fio's own NBD client can neither load a certificate nor reconnect.
    """
    options = printed_options(attachment, "qemu-nbd")
    if port:
        options[-1] = re.sub(r"port=\d+", f"port={port}", options[-1])
    with tempfile.TemporaryDirectory() as folder:
        socket, ready = Path(folder, "socket"), Path(folder, "pid")
        command = ["qemu-nbd", "--persistent", f"--socket={socket}", f"--pid-file={ready}"]
        with subprocess.Popen([*command, *options]) as qemu:
            try:
                wait_for(lambda: ready.exists() or qemu.poll() is not None)
                yield f"nbd+unix:///?socket={socket}"
            finally:
                qemu.kill()
