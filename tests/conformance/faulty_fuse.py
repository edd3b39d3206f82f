"""Puts QEMU 7.2's FUSE export, which stores wrong data, in the place of nbdfuse."""

import os

import pytest

from tests.cloud.volume_commands import run

REFUSAL = r"disk path corrupts data: in a self-test, \d+ of 4096 blocks were stored wrongly"
_SCRIPT = """#!/bin/sh
exec qemu-storage-daemon "$2" --blockdev "nbd,node-name=disk,server.type=unix,server.path=$5" \\
    --export "fuse,id=file,node-name=disk,writable=on,mountpoint=$3"
"""


def install(folder, monkeypatch):
    """Make the processes that start from now on use the faulty export."""
    if "version 7.2." not in run("qemu-storage-daemon", "--version"):
        pytest.skip("this QEMU's FUSE export is not known to be faulty")
    (folder / "nbdfuse").write_text(_SCRIPT)
    (folder / "nbdfuse").chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
