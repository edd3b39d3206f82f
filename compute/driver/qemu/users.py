"""Gives each guest its own uid, so that no guest can read another's memory or disks.

An ordinary user has a range of subordinate uids (`/etc/subuid`, subuid(5)), and switches to one in
a user namespace. Root uses a fixed range that nothing else uses.
"""

from __future__ import annotations

import os
import pwd
import stat
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from atoll.errors import OperatorError

KVM = Path("/dev/kvm")
"""An ordinary user's guests can use KVM only if this is open to all. Root's guests can also use it
if it belongs to a dedicated group.
"""
COUNT = 10_000
ROOTS_FIRST = 1_900_000_000
"""systemd leaves uids above 1879048191 unused: https://systemd.io/UIDS-GIDS/."""
_RANGES = (Path("/etc/subuid"), Path("/etc/subgid"))


@dataclass(frozen=True, slots=True)
class GuestUsers:
    """The users that guests can run as, numbered from 0.

    Attributes:
        first_user: the uid of user 0.
        first_group: the gid of user 0.
        is_root: whether this process can switch to any uid.
        kvm_group: a supplementary group for access to /dev/kvm, if any.
    """

    first_user: int
    first_group: int
    count: int
    is_root: bool
    kvm_group: int | None = None

    @classmethod
    def own(cls) -> GuestUsers:
        """Return the users that this process may run guests as.

        Raises:
            OperatorError: this user has no subordinate uids or gids.
        """
        if os.geteuid() == 0:
            return cls(ROOTS_FIRST, ROOTS_FIRST, COUNT, is_root=True, kvm_group=_kvm_group())
        name = pwd.getpwuid(os.geteuid()).pw_name
        (first_user, users), (first_group, groups) = (_range(path, name) for path in _RANGES)
        return cls(first_user, first_group, min(users, groups, COUNT), is_root=False)

    def free_number(self, taken: Collection[int]) -> int:
        """Return the number of a user that no guest has.

        Raises:
            OperatorError: all are taken.
        """
        number = next((one for one in range(self.count) if one not in taken), None)
        if number is None:
            raise OperatorError(f"all {self.count} users for guests are taken")
        return number

    def uid(self, number: int) -> int:
        """Return the uid of the user with this number."""
        return self.first_user + number

    def command(self, number: int) -> tuple[str, ...]:
        """Return the command prefix that runs a program as the user with this number."""
        user, group = self.uid(number), self.first_group + number
        if self.is_root:
            groups = "--clear-groups" if self.kvm_group is None else f"--groups={self.kvm_group}"
            return ("setpriv", f"--reuid={user}", f"--regid={group}", groups, "--")
        mapped = (f"--map-users={user},{user},1", f"--map-groups={group},{group},1")
        return ("unshare", *mapped, f"--setuid={user}", f"--setgid={group}", "--")


def _range(path: Path, name: str) -> tuple[int, int]:
    """Return the start and length of a user's range in /etc/subuid or /etc/subgid."""
    try:
        lines = path.read_text(encoding="utf-8").splitlines()
    except FileNotFoundError:
        lines = []
    for line in lines:
        owner, _, numbers = line.partition(":")
        if owner in (name, str(os.geteuid())):
            first, _, count = numbers.partition(":")
            return int(first), int(count)
    raise OperatorError(
        f"{path}: has no ids for {name}, so that its guests would share one user; "
        f"usermod --add-subuids 100000-165535 --add-subgids 100000-165535 {name}"
    )


def _kvm_group() -> int | None:
    """Return the group that can read and write /dev/kvm; None if there is none, or it is root."""
    try:
        device = KVM.stat()
    except FileNotFoundError:
        return None
    is_for_group = device.st_mode & stat.S_IRGRP and device.st_mode & stat.S_IWGRP
    return device.st_gid if is_for_group and device.st_gid else None
