"""Starts the volume agent if this host has the programs that it needs."""

from __future__ import annotations

from pathlib import Path

from atoll.config import Config
from atoll.control.agents import runs_agent
from atoll.roles import Bootstrap, RoleInstance
from atoll.world import World
from storage.data_folder import StorageFolder
from volume.preflight import check_programs

SERVICE = "volume"
FOLDER = "volume"
"""The agent's folder, relative to the data folder."""


def exports_folder(data: Path) -> Path:
    """Return the folder for the state of the `files` driver's exports."""
    return data / FOLDER / "exports"


def sockets_folders(data: Path) -> tuple[Path, ...]:
    """Return the folders in which a host's back ends create their NBD sockets."""
    from volume.driver.files.export import sockets_folder  # it would delay every start

    return StorageFolder(data).volume_socket.parent, sockets_folder(exports_folder(data))


def prepare(config: Config, _data: Path, _world: World) -> Bootstrap:
    """Return the agent's role, or the missing requirements."""
    if not runs_agent(config, SERVICE):
        return Bootstrap()
    if problem := check_programs():
        return Bootstrap(problems=(problem,))
    return Bootstrap((RoleInstance("volume", "volume", is_missed=False),))
