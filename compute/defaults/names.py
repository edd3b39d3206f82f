"""Names and paths of the defaults that the start screen mentions."""

from __future__ import annotations

from itertools import count, takewhile
from pathlib import Path

from atoll.host.requirements import ARTIFACTS

FIRST_IMAGE = "tiny"
FIRST_FLAVOR = "m1.nano"
FIRST_KEY_PAIR = "atoll"


def first_image() -> Path:
    """Return the path at which `atoll setup` builds the default image."""
    return ARTIFACTS / "tiny.qcow2"


def ssh_config(data: Path) -> Path:
    """Return the path of the SSH configuration for the first server, given the data folder."""
    return data / "ssh_config"


def ssh_key(data: Path, rotation: int = 0) -> Path:
    """Return the path of the default private key, or of the one that a rotation has replaced."""
    return data / (f"id_ed25519.{rotation}" if rotation else "id_ed25519")


def former_ssh_keys(data: Path) -> list[Path]:
    """Return the original key and then the latest ones first: servers allow only a few attempts."""
    paths = list(takewhile(Path.exists, (ssh_key(data, number) for number in count(1))))
    return paths[:1] + paths[:0:-1]
