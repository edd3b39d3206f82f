"""Finds the driver that the operator names: one of ours, or an entry point of another package."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import TypeAlias

from atoll.errors import OperatorError
from atoll.registry import load
from atoll.world import World
from compute.driver.interface import Driver
from compute.settings import ComputeSettings

ENTRY_POINTS = "atoll.hypervisors"
_OURS = {
    "qemu": "compute.driver.qemu:open_qemu",
    "libvirt": "compute.driver.libvirt.driver:open_libvirt",
    "vsphere": "compute.driver.adapted.vsphere.host:open_vsphere",
    "xen": "compute.driver.adapted.xen:open_xen",
}

OpenDriver: TypeAlias = Callable[
    [Path, ComputeSettings, World], AbstractAsyncContextManager[Driver]
]
"""Takes the folder in which it keeps one entry a guest; raises `OperatorError`."""


def find_driver(name: str) -> OpenDriver:
    """Return what opens a driver.

    Raises:
        OperatorError: there is none of that name, or it lacks a module.
    """
    try:
        found: OpenDriver = load(_OURS.get(name) or _of_others(name))
    except ImportError as error:
        raise OperatorError(f"compute.driver: {name} needs the module {error.name}") from error
    return found


def _of_others(name: str) -> str:
    from importlib.metadata import entry_points  # which few have to pay for

    others = {one.name: f"{one.module}:{one.attr}" for one in entry_points(group=ENTRY_POINTS)}
    if name not in others:
        raise OperatorError(f"compute.driver: no {name!r}; there are {', '.join(_OURS | others)}")
    return others[name]
