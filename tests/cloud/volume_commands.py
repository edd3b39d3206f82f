"""Commands and clients for the volumes of a running cloud."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar
from urllib.parse import parse_qs, urlsplit

import trio
from running_cloud import RunningCloud

from atoll.world import real_world
from storage.volume.client import VolumeClient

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
    """Read or write an export; each write is forced to the devices."""
    run("qemu-io", "-f", "raw", *(part for one in commands for part in ("-c", one)), uri)


def is_refused(uri: str, *flags: str) -> bool:
    """Tell whether a client does not get an export."""
    done = subprocess.run(["nbdinfo", *flags, uri], capture_output=True, timeout=120, check=False)
    return done.returncode != 0
