"""Checks that this host has the programs that guests need."""

from __future__ import annotations

from shutil import which

PROGRAM = "qemu-system-x86_64"


def check_qemu() -> str:
    """Return a message if QEMU is not installed, or else an empty string."""
    if which(PROGRAM) is None:
        return f"servers need {PROGRAM}: apt-get install qemu-system-x86"
    return ""
