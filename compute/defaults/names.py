"""What a new cloud has ready for its first server, as the start screen names it."""

from __future__ import annotations

from pathlib import Path

FIRST_IMAGE = "tiny"
FIRST_FLAVOR = "m1.nano"
FIRST_KEY_PAIR = "atoll"


def first_image() -> Path:
    """Return where the first image lies once `make` has built it."""
    return Path(__file__).parents[2] / "build" / "tiny.qcow2"


def ssh_config(data: Path) -> Path:
    """Return the file by which ssh finds the first server, given the data folder."""
    return data / "ssh_config"


def ssh_key(data: Path) -> Path:
    """Return the private key of the first key pair, given the data folder."""
    return data / "id_ed25519"
