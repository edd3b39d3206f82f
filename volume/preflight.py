"""Checks that this host can run the volume agent."""

from __future__ import annotations

from shutil import which

PROGRAMS = {"qemu-storage-daemon": "qemu-system-common", "qemu-img": "qemu-utils"}
"""The required programs, and the Debian package of each."""


def check_programs() -> str:
    """Return which programs are missing and how to install them, or ""."""
    missing = [program for program in PROGRAMS if which(program) is None]
    packages = " ".join(PROGRAMS[program] for program in missing)
    return f"volumes need {' and '.join(missing)}: apt-get install {packages}" if missing else ""
