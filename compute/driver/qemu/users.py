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
"""Guests can use KVM if this is open to all, or to a dedicated group. An ordinary user needs that
group as a subordinate gid: being a member does not help, because guests drop the user's groups.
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
        kvm_group: the group for access to /dev/kvm, if any.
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
        user_ranges, group_ranges = (_ranges(path, name) for path in _RANGES)
        users, kvm = user_ranges[0], _kvm_group()
        groups = next((ids for ids in group_ranges if len(ids) > 1), group_ranges[0])
        if kvm is not None and not any(kvm in ids for ids in group_ranges):
            kvm = None
        count = min(len(users), len(groups), COUNT)
        return cls(users.start, groups.start, count, is_root=False, kvm_group=kvm)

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
        group = self.kvm_group or group  # older versions of unshare map only one range
        mapped = (f"--map-users={user},{user},1", f"--map-groups={group},{group},1")
        return ("unshare", *mapped, f"--setuid={user}", f"--setgid={group}", "--")


def _ranges(path: Path, name: str) -> list[range]:
    """Return a user's ranges in /etc/subuid or /etc/subgid."""
    try:
        lines = path.read_text(encoding="utf-8").splitlines()
    except FileNotFoundError:
        lines = []
    ranges = []
    for line in lines:
        owner, _, numbers = line.partition(":")
        if owner in (name, str(os.geteuid())):
            first, _, count = numbers.partition(":")
            ranges.append(range(int(first), int(first) + int(count)))
    if ranges:
        return ranges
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
