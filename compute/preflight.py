"""Why there can be no guests on a machine, as far as one sees without trying."""

from __future__ import annotations

from shutil import which

PROGRAM = "qemu-system-x86_64"


def lack_of_guests() -> str:
    """Return what is missing and how to get it, or nothing."""
    if which(PROGRAM) is None:
        return f"servers need {PROGRAM}: apt-get install qemu-system-x86"
    return ""
