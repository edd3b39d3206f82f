"""Runs MinIO, or the image of tools/long/image.sh, in a sandbox where their ports are free.

The image needs no container engine here: its entry point runs as process 1 of new namespaces, on
its own files, with a read-only root and a uid that has no name.
"""

import atexit
import json
import os
import signal
import subprocess
import time
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

import pytest
import requests

from tests.minio_server import PREFIX

IMAGES = (Path(__file__).parents[2] / "build" / "images").resolve()
URL = "http://127.0.0.1:9000"
USER, PASSWORD = "operator", "correct-horse"
ROOT_KEY = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD}
_MOUNTS = """
    mount --bind -o ro "$FILES" root; mount --bind data root/data; mount -t tmpfs dev root/dev
    [ ! -d bitnami ] || mount --bind bitnami root/bitnami
    for name in null zero urandom; do
        touch root/dev/$name; mount --bind /dev/$name root/dev/$name
    done
    mkdir -m 1777 root/dev/shm
    [ ! -d tmp ] || mount --bind tmp root/tmp
    mount --rbind -o ro /sys root/sys; mount -t proc proc root/proc
    exec "$@"
"""


def buildah(*arguments):
    command = ["buildah", "--root", IMAGES / "storage", "--runroot", "/run/images", *arguments]
    return subprocess.check_output(command, text=True, timeout=120).strip()


@cache
def unpacked_image():
    """Return the image's files and its configuration."""
    if not (IMAGES / "storage").exists():
        pytest.skip("the image is not installed; see tools/long/image.sh")
    container = buildah("from", "--pull-never", "localhost/atoll")
    atexit.register(buildah, "rm", container)  # only this one: other files may run meanwhile
    files = buildah("mount", container)
    return files, json.loads(buildah("inspect", "--type=image", "localhost/atoll"))["Docker"][
        "config"
    ]


def wait_for(condition, timeout_s=90):
    deadline = time.monotonic() + timeout_s
    while True:
        with suppress(requests.ConnectionError):
            if condition():
                return
        assert time.monotonic() < deadline
        time.sleep(0.1)


class Minio:
    """The real program."""

    def __init__(self, folder):
        if not (PREFIX / "bin" / "minio").exists():
            pytest.skip("MinIO is not installed; see tools/long/minio.sh")
        self.folder = folder
        self.variables = {
            "PATH": f"{PREFIX}/bin:{os.environ['PATH']}",
            "HOME": str(folder),
            "MC_HOST_store": URL.replace("//", f"//{USER}:{PASSWORD}@"),
        }
        (folder / "data").mkdir()
        (folder / "data").chmod(0o1777)

    def start(self, arguments, variables):
        command = ["minio", *arguments] if arguments[0] == "server" else arguments
        variables = {**self.variables, "MINIO_UPDATE": "off", **variables}
        return subprocess.Popen(command, cwd=self.folder, env=variables)

    @property
    def pid(self):
        return self.process.pid

    def execute(self, script):
        """Run a script beside the server, as a health check does."""
        return self.client(script)

    def client(self, script):
        """Run a script with MinIO's client, as an init container does."""
        options = {"cwd": self.folder, "env": self.variables, "text": True, "timeout": 180}
        return subprocess.check_output(["bash", "-eux", "-c", script], **options)

    @contextmanager
    def running(self, *arguments, url=URL, variables=ROOT_KEY):
        self.process = self.start(arguments or ("server", "data"), variables)

        def is_ready():
            assert self.process.poll() is None
            return requests.get(f"{url}/minio/health/cluster", timeout=90).ok

        try:
            if url:
                wait_for(is_ready)
            yield
        finally:
            if self.process.poll() is None:
                os.kill(self.pid, signal.SIGTERM)
            try:
                self.process.wait(60)
            finally:
                self.process.kill()  # or it would keep the ports from the next tests
        assert self.process.returncode == 0


class Image(Minio):
    """The image in its place."""

    uid = 12345

    def __init__(self, folder):
        super().__init__(folder)
        self.files, self.config = unpacked_image()
        (folder / "root").mkdir()

    def start(self, arguments, variables):
        command = [
            *("unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", _MOUNTS, "-"),
            *("unshare", "--root=root", *self._as_user(variables), *self.config["Entrypoint"]),
        ]
        outer = {**self.variables, "FILES": self.files}
        return subprocess.Popen([*command, *arguments], cwd=self.folder, env=outer)

    @property
    def pid(self):
        return int(subprocess.check_output(["ps", "-o", "pid=", "--ppid", str(self.process.pid)]))

    def execute(self, script):
        enter = ["nsenter", f"--target={self.pid}", "--mount", "--pid", "--root", "--wd"]
        command = [*enter, *self._as_user({}), "sh", "-ec", script]
        return subprocess.check_output(command, text=True, timeout=120)

    def _as_user(self, variables):
        assignments = [*self.config["Env"], *map("=".join, variables.items())]
        return [f"--setuid={self.uid}", "--setgid=0", "env", "-i", *assignments]
