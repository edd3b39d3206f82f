"""A real FUSE file system, which lacks O_TMPFILE, fallocate and the flags of renameat2."""

import os
import shutil
import subprocess
from contextlib import contextmanager

import pytest


@contextmanager
def fuse_mount(folder, *options):
    """Yield a mount below a folder. Its files are stored in `folder / "backing"`."""
    if not shutil.which("bindfs"):
        pytest.skip("bindfs is not installed")
    if not os.access("/dev/fuse", os.W_OK):
        pytest.skip("needs the right to mount")
    backing, mounted = folder / "backing", folder / "fuse"
    backing.mkdir(exist_ok=True)
    mounted.mkdir(exist_ok=True)
    subprocess.run(["bindfs", *options, backing, mounted], check=True, timeout=60)
    try:
        yield mounted
    finally:
        subprocess.run(["fusermount", "-uz", mounted], check=True, timeout=60)
