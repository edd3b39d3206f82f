"""A real ext4 in a file. A copy of that file, taken while it is mounted, is a power cut."""

import os
import shutil
import subprocess
from contextlib import contextmanager

import pytest


def run(*command, check=True):
    return subprocess.run(command, capture_output=True, check=check, timeout=120)


def make_ext4(image, features="has_journal"):
    if not shutil.which("mkfs.ext4"):
        pytest.skip("e2fsprogs is not installed")
    options = "-m0", "-b4096", "-Elazy_itable_init=0,lazy_journal_init=0"
    run("mkfs.ext4", *options, "-O", features, image, "10M")
    return image


@contextmanager
def mount(image, folder):
    if not os.access("/dev/loop-control", os.W_OK):
        pytest.skip("needs the right to mount")
    folder.mkdir(exist_ok=True)
    run("mount", "-o", "loop,noatime", image, folder)
    try:
        yield folder
    finally:
        run("umount", "--lazy", folder)


def read_image(image):
    """Return the disk at one moment, although the kernel may write in the background."""
    before, now = None, image.read_bytes()
    while before != now:
        before, now = now, image.read_bytes()
    return now
