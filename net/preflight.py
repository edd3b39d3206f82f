"""Checks, without needing root, whether this machine can support networks."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path
from shutil import which

from atoll.cluster import read_cluster
from atoll.supervisor.lock import holder
from atoll.world import World
from net.protocol.host_names import unit_lock

PROGRAMS = {"dnsmasq": "dnsmasq-base", "ip": "iproute2"}
"""The Debian package of each required program."""


def check_networking(data: Path, world: World) -> str:
    """Return what this machine lacks for a cloud's networks, with the remedy; "" if nothing."""
    if not os.geteuid():
        return check_programs()
    if has_agent(data, world):
        return ""
    command = shlex.join((str(Path(sys.argv[0]).absolute()), "net", "install", "--data", str(data)))
    return f"networks need an agent that is root: sudo {command}"


def check_programs(programs: Mapping[str, str] = PROGRAMS) -> str:
    """Return the first missing program or kernel feature, with the remedy; "" if none."""
    for program, package in programs.items():
        if which(program) is None:
            return f"networks need {program}: apt-get install {package}"
    if not Path("/sys/class/misc/tun").exists() and not Path("/dev/net/tun").exists():
        return "networks need taps, which this kernel has no module for (tun)"
    return ""


def has_agent(data: Path, world: World) -> bool:
    """Return whether the cloud's network agent is running as a separate root service."""
    cluster = read_cluster(world.disk, data)
    return cluster is not None and holder(unit_lock(cluster.cluster_id)) is not None
