"""Commands and clients for the volumes of a running cloud."""

from __future__ import annotations

import json
import subprocess
import threading
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import parse_qs, urlsplit

import trio

from atoll.world import real_world
from storage.volume.client import VolumeClient
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.qemu_io import qemu_programs

T = TypeVar("T")


def run(*command: str, patience_s: float = 120) -> str:
    """Run a program, which has to succeed; return what it prints."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=patience_s, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def volume(cloud: RunningCloud, *arguments: str) -> Any:
    """Run `atoll volume … --json`, which has to succeed."""
    done = cloud.atoll("volume", *arguments, "--json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def options(uri: str) -> str:
    """Return an export as QEMU's programs take it if they are to wait for the server."""
    parts = urlsplit(uri)
    socket = parse_qs(parts.query)["socket"][0]
    server = f"server.type=unix,server.path={socket},export={parts.path[1:]}"
    return f"driver=nbd,{server},reconnect-delay=60"


def ask(cloud: RunningCloud, work: Callable[[VolumeClient], Awaitable[T]]) -> T:
    """Do something through a node, without the cost of a command."""
    return trio.run(work, VolumeClient(real_world().network, cloud.storage.root))


def qemu_io(uri: str, *commands: str) -> None:
    """Run commands of `tests/qemu_io.py` on an export; each write is forced to the devices."""
    with qemu_programs(uri, commands) as programs:
        for program in programs:
            run(*program)


def files_with(data: bytes, folder: Path) -> list[Path]:
    """Return the files below a folder that contain some bytes, without a line break among them."""
    command = ["grep", "--recursive", "--files-with-matches", "--fixed-strings", data, folder]
    done = subprocess.run(command, capture_output=True, env={"LC_ALL": "C"}, check=False)
    return [Path(line) for line in done.stdout.decode().splitlines()]


def is_refused(uri: str, *flags: str) -> bool:
    """Tell whether a client does not get an export."""
    done = subprocess.run(["nbdinfo", *flags, uri], capture_output=True, timeout=120, check=False)
    return done.returncode != 0


@contextmanager
def writing_guest(uri: str) -> Iterator[Callable[[], None]]:
    """Have QEMU write block after block, and find all in the end. Yield a wait for some more."""
    command = ["qemu-io", "-t", "writeback", "--image-opts", options(uri)]
    done, is_over = list[str](), threading.Event()

    def work() -> None:
        while not is_over.wait(0.2):
            where = f"-P {1 + len(done) % 255} {4 * len(done)}k 4k"
            print("write", "" if len(done) % 3 else "-f", where, file=guest.stdin, flush=True)
            said = guest.stdout.readline()
            assert "wrote 4096/4096" in said, said
            guest.stdout.readline()
            done.append(f"read {where}")

    def go_on() -> None:
        goal = len(done) + 7
        wait_for(lambda: writer.result() if writer.done() else len(done) >= goal, 120)

    pipe = subprocess.PIPE
    with (
        subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as guest,
        ThreadPoolExecutor() as pool,
    ):
        writer = pool.submit(work)
        try:
            go_on()
            yield go_on
            go_on()
        finally:
            is_over.set()
            guest.kill()
    qemu_io(uri, *done)
