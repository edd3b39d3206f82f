"""Tells `atoll up` whether to start the compute agent, and what to show on the start screen."""

from __future__ import annotations

import shlex
from pathlib import Path

from atoll.config import Config
from atoll.control.addresses import enabled_services
from atoll.control.agents import runs_agent
from atoll.registry import SERVICES
from atoll.roles import Bootstrap, RoleInstance
from atoll.world import World
from compute.defaults.names import (
    FIRST_FLAVOR,
    FIRST_IMAGE,
    FIRST_KEY_PAIR,
    first_image,
    ssh_config,
)
from compute.preflight import check_qemu
from net.defaults.names import FIRST_PORT
from net.preflight import check_networking
from storage.data_folder import StorageFolder
from volume.preflight import check_programs

SERVICE = "compute"
AGENT = RoleInstance("compute", "compute", is_missed=False)


def prepare(config: Config, data: Path, world: World) -> Bootstrap:
    """Return the agent to start, and either the first commands or the missing prerequisites."""
    if not runs_agent(config, SERVICE):
        return Bootstrap()
    if problem := check_qemu():
        return Bootstrap(problems=(problem,))
    if not enabled_services(config, SERVICES):  # a host that joined
        return Bootstrap((AGENT,))
    if check_networking(data, world) or check_programs():  # the other services report these
        return Bootstrap((AGENT,))
    if not first_image().exists():
        problem = f"the image {FIRST_IMAGE} is not built: make -C {_home()} build/tiny.qcow2"
        return Bootstrap((AGENT,), problems=(problem,))
    return Bootstrap((AGENT,), screen=_first_steps(data))


def _first_steps(data: Path) -> tuple[str, ...]:
    """Return the commands that create a first server and log in to it."""
    options = f"--image {FIRST_IMAGE} --flavor {FIRST_FLAVOR} --key-name {FIRST_KEY_PAIR}"
    return (
        f"Servers  . {shlex.quote(str(StorageFolder(data).credentials))}",
        f"         openstack server create {options} --port {FIRST_PORT} {FIRST_PORT}",
        f"         ssh -F {shlex.quote(str(ssh_config(data)))} {FIRST_PORT}",
    )


def _home() -> str:
    """Return the directory in which `make` builds the default image."""
    return shlex.quote(str(first_image().parents[1]))
