"""Loads the configured hypervisor driver: a built-in one, or another package's entry point."""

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
_BUILT_IN = {
    "qemu": "compute.driver.qemu:open_qemu",
    "libvirt": "compute.driver.libvirt.driver:open_libvirt",
    "vsphere": "compute.driver.adapted.vsphere.host:open_vsphere",
    "xen": "compute.driver.adapted.xen:open_xen",
}

OpenDriver: TypeAlias = Callable[
    [Path, ComputeSettings, World], AbstractAsyncContextManager[Driver]
]
"""Opens a driver, given the folder in which it keeps one entry per guest.

Raises `OperatorError`.
"""


def find_driver(name: str) -> OpenDriver:
    """Return the function that opens the named driver.

    Raises:
        OperatorError: no driver has that name, or a module that it needs is not installed.
    """
    try:
        open_driver: OpenDriver = load(_BUILT_IN.get(name) or _entry_point(name))
    except ImportError as error:
        raise OperatorError(f"compute.driver: {name} needs the module {error.name}") from error
    return open_driver


def _entry_point(name: str) -> str:
    from importlib.metadata import entry_points  # imported late: it is slow, and rarely needed

    others = {one.name: f"{one.module}:{one.attr}" for one in entry_points(group=ENTRY_POINTS)}
    if name not in others:
        raise OperatorError(
            f"compute.driver: no {name!r}; there are {', '.join(_BUILT_IN | others)}"
        )
    return others[name]
