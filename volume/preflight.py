"""Why a machine cannot keep volumes."""

from __future__ import annotations

from shutil import which

PROGRAMS = {"qemu-storage-daemon": "qemu-system-common", "qemu-img": "qemu-utils"}
"""Program → the Debian package that has it."""


def lack_of_programs() -> str:
    """Return what is missing for volumes and how to get it, or nothing."""
    missing = [program for program in PROGRAMS if which(program) is None]
    packages = " ".join(PROGRAMS[program] for program in missing)
    return f"volumes need {' and '.join(missing)}: apt-get install {packages}" if missing else ""
