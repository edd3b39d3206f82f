"""Firewalls of others on this machine, which may drop what guests send and receive.

An accept in our own tables does not help against a drop in theirs. So our interfaces are admitted
where each firewall has a place for such rules, and nowhere else; each rule says whose it is. A
firewall that is loaded anew forgets them, so they are looked at again and again.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence
from shutil import which

from atoll.log import get_logger
from net.agent.kernel.programs import ProgramError, run
from net.naming import short

CHAINS = ("DOCKER-USER", "ufw-user-forward")
"""Chains for rules of people's own, which Docker and ufw ask first."""

_ZONE = "--zone=trusted"

log = get_logger()


def admit(cloud: str, uplinks: Collection[str]) -> None:
    """Have the firewalls of this machine let some interfaces forward, and no former ones.

    Args:
        cloud: its id.
        uplinks: names of our interfaces.

    Raises:
        OSError: a firewall does not take a rule.
    """
    if which("iptables"):
        for chain in CHAINS:
            told = _run("iptables", "-w", "-S", chain)
            if told is not None:
                for change in changes(cloud, chain, uplinks, told.splitlines()):
                    if _run("iptables", "-w", *change) is None:
                        raise OSError(f"iptables refuses {shlex.join(change)}")
    if which("firewall-cmd") and _run("firewall-cmd", "--state") is not None:
        for name in uplinks:
            if _run("firewall-cmd", _ZONE, f"--query-interface={name}") is None:
                _run("firewall-cmd", _ZONE, f"--change-interface={name}")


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
