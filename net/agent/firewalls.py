"""Firewalls of others on this machine, which may drop what guests send and receive.

An accept in our own tables does not help against a drop in theirs. So our interfaces are admitted
where each firewall has a place for such rules, and nowhere else; each rule says whose it is. A
firewall that is loaded anew forgets them, so they are looked at again and again.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence
from shutil import which

from net.agent.kernel.nftables import generation
from net.agent.kernel.programs import ProgramError, run
from net.protocol.host_names import short, uplink

CHAINS = ("DOCKER-USER", "ufw-user-forward")
"""Chains for rules of people's own, which Docker and ufw ask first."""

_ZONE = "--zone=trusted"


class Firewalls:
    """The firewalls of this machine, as one cloud needs them."""

    def __init__(self, cloud: str) -> None:
        """Have asked none yet."""
        self._cloud = cloud
        self._trusted: tuple[set[str], int] | None = None

    def admit(self, uplinks: Collection[str]) -> None:
        """Have them let some interfaces of ours forward, and no former ones.

        Raises:
            OSError: a firewall does not take a rule.
        """
        for chain in CHAINS if which("iptables") else ():
            if (told := _run("iptables", "-w", "-S", chain)) is not None:
                for change in changes(self._cloud, chain, uplinks, told.splitlines()):
                    run("iptables", "-w", *change)
        # firewalld's command is dear, so it is asked only after the machine's rules have changed.
        if which("firewall-cmd") and self._trusted != (state := (set(uplinks), generation())):
            self._trust(set(uplinks))
            self._trusted = state

    def _trust(self, uplinks: set[str]) -> None:
        told = _run("firewall-cmd", _ZONE, "--list-interfaces")
        if told is None:
            return  # it does not run
        ours = {name for name in told.split() if name.startswith(uplink(self._cloud, ""))}
        for verb, names in (("remove", ours - uplinks), ("change", uplinks - ours)):
            if names:
                run("firewall-cmd", _ZONE, *(f"--{verb}-interface={name}" for name in names))


def changes(
    cloud: str, chain: str, uplinks: Collection[str], listed: Sequence[str]
) -> list[list[str]]:
    """Return what iptables must be told for a chain to admit these interfaces and no former ones.

    Args:
        cloud: its id.
        chain: that is looked at.
        uplinks: names of our interfaces.
        listed: the rules that are there, as iptables prints them.
    """
    mark = f"atoll {short(cloud)}"
    ours = [rule for line in listed if mark in (rule := shlex.split(line))]
    wanted = [
        [side, name, "-m", "comment", "--comment", mark, "-j", "ACCEPT"]
        for name in sorted(uplinks)
        for side in ("-i", "-o")
    ]
    return [
        *(["-D", chain, *rule[2:]] for rule in ours if rule[2:] not in wanted),
        *(["-I", chain, *rule] for rule in wanted if ["-A", chain, *rule] not in ours),
    ]


def _run(*command: str) -> str | None:
    """Return what a program prints, or nothing where it fails."""
    try:
        return run(*command)
    except ProgramError:
        return None
