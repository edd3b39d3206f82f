"""Tells `atoll doctor` whether the agent would choose KVM or emulation."""

from __future__ import annotations

import platform
from pathlib import Path

import trio

from atoll.errors import OperatorError
from atoll.host.distribution import Distribution
from atoll.host.programs import find_program
from atoll.host.requirements import Condition, Requirement
from compute.preflight import PROGRAM, check_user_namespaces


def requirements(_distribution: Distribution) -> list[Requirement]:
    """Return the check, on a machine that can run servers."""
    check = Condition("access to /dev/kvm", check_kvm, is_required=False)
    return [check] if platform.machine() == "x86_64" else []


def check_kvm(device: Path = Path("/dev/kvm")) -> str:
    """Return why guests would be emulated, with the remedy, or an empty string."""
    # `atoll setup` imports this module before the driver's dependencies are installed.
    from compute.driver.qemu.program import runs_guests
    from compute.driver.qemu.users import GuestUsers

    if not device.exists():
        return (
            f"there is no {device}, so guests are emulated; enable VT-x or AMD-V in the firmware, "
            "or nested virtualization if this host is a virtual machine"
        )
    try:
        users = GuestUsers.own()
    except OperatorError as error:
        return str(error)
    status = device.stat()
    mode, gid = status.st_mode, status.st_gid
    if mode & 0o006 != 0o006 and users.kvm_group is None:
        if not gid or mode & 0o060 != 0o060:
            return (
                f"guests are emulated, because their users cannot open {device}; give it to the "
                f"group kvm: groupadd -fr kvm; chgrp kvm {device}; chmod 660 {device}"
            )
        return (
            "guests are emulated unless root starts the cloud, or lets your guests have the group "
            f"kvm: sudo usermod --add-subgids {gid}-{gid} $USER"
        )
    can_probe = find_program(PROGRAM) and (users.is_root or find_program("newuidmap"))
    if can_probe and not check_user_namespaces() and not trio.run(runs_guests, "kvm", users):
        return "guests are emulated, because a test guest did not run on this machine's KVM"
    return ""
