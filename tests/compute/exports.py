"""Disks for guests, served as the volume service does: NBD on a Unix socket."""

import subprocess
import time
from contextlib import suppress
from pathlib import Path

PROGRAM = "qemu-storage-daemon"
PATIENCE_S = 30


class Export:
    """A raw disk that a process of its own serves.

    Args:
        folder: where disk and socket lie.
        name: of both.
        image: what is on the disk; nothing by default.
        size_bytes: of the disk.
    """

    def __init__(
        self, folder: Path, name: str, image: Path | None = None, size_bytes: int = 2**27
    ) -> None:
        self._disk = folder / f"{name}.raw"
        self._socket = folder / f"{name}.nbd"
        if image is not None:
            command = ["qemu-img", "convert", "-O", "raw", image, self._disk]
            subprocess.run(command, check=True, capture_output=True)
        with self._disk.open("ab") as file:
            file.truncate(size_bytes)
        self.uri = f"nbd+unix:///{name}?socket={self._socket}"
        self.serve()

    def serve(self) -> None:
        """Have it served, to whoever knows the socket."""
        self._socket.unlink(missing_ok=True)
        server = f"addr.type=unix,addr.path={self._socket.name},max-connections=0"
        self._process = subprocess.Popen(
            [
                PROGRAM,
                *("--blockdev", f"driver=file,node-name=disk,filename={self._disk.name}"),
                *("--nbd-server", server),
                *(
                    "--export",
                    f"type=nbd,id=disk,node-name=disk,name={self._disk.stem},writable=on",
                ),
            ],
            cwd=self._disk.parent,  # the whole path may be too long for a socket
            umask=0,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        deadline = time.monotonic() + PATIENCE_S
        while not self._socket.exists():
            assert time.monotonic() < deadline
            assert self._process.poll() is None
            time.sleep(0.01)

    def read(self, size_bytes: int) -> bytes:
        """Return the start of the disk."""
        with self._disk.open("rb") as file:
            return file.read(size_bytes)

    def has_client(self) -> bool:
        """Return whether the server has another socket than its listener."""
        links = []
        for fd in Path(f"/proc/{self._process.pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                links.append(str(fd.readlink()))
        return sum(link.startswith("socket:") for link in links) > 1

    def grow(self, size_bytes: int) -> None:
        """Serve it larger; clients have to connect again."""
        self.end()
        with self._disk.open("ab") as file:
            file.truncate(size_bytes)
        self.serve()

    def end(self) -> None:
        """Kill the process that serves it."""
        self._process.kill()
        self._process.wait()
