"""Starts the volume agent if this host has the programs that it needs."""

from __future__ import annotations

from pathlib import Path

from atoll.config import Config
from atoll.control.agents import runs_agent
from atoll.roles import Bootstrap, RoleInstance
from atoll.world import World
from volume.preflight import check_programs

SERVICE = "volume"


def prepare(config: Config, _data: Path, _world: World) -> Bootstrap:
    """Return the agent's role, or the missing requirements."""
    if not runs_agent(config, SERVICE):
        return Bootstrap()
    if problem := check_programs():
        return Bootstrap(problems=(problem,))
    return Bootstrap((RoleInstance("volume", "volume", is_missed=False),))
