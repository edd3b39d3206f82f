"""Opens other firewalls on this machine (Docker, ufw, firewalld) for the guests' traffic.

An accept in Atoll's tables does not override a drop in theirs. So Atoll's interfaces are added only
where each firewall provides for user rules, and each rule is marked with the cloud's id. A firewall
loses these rules when it reloads, so they are checked periodically.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence
from shutil import which

from net.agent.kernel.nftables import generation
from net.agent.kernel.programs import ProgramError, run
from net.protocol.host_names import short, uplink

CHAINS = ("DOCKER-USER", "ufw-user-forward")
"""The chains for user rules, which Docker and ufw evaluate first."""

_ZONE = "--zone=trusted"


class Firewalls:
    """Maintains one cloud's exceptions in the machine's other firewalls."""

    def __init__(self, cloud: str) -> None:
        self._cloud = cloud
        self._trusted: tuple[set[str], int] | None = None

    def admit(self, uplinks: Collection[str]) -> None:
        """Allow forwarding for exactly these uplinks, removing the rules of former ones.

        Raises:
            OSError: a firewall refuses a rule.
        """
        for chain in CHAINS if which("iptables") else ():
            if (output := _run("iptables", "-w", "-S", chain)) is not None:
                for change in changes(self._cloud, chain, uplinks, output.splitlines()):
                    run("iptables", "-w", *change)
        # firewall-cmd is slow, so it runs only after the machine's rules have changed.
        if which("firewall-cmd") and self._trusted != (state := (set(uplinks), generation())):
            self._trust(set(uplinks))
            self._trusted = state

    def _trust(self, uplinks: set[str]) -> None:
        output = _run("firewall-cmd", _ZONE, "--list-interfaces")
        if output is None:
            return  # firewalld is not running
        ours = {name for name in output.split() if name.startswith(uplink(self._cloud, ""))}
        for verb, names in (("remove", ours - uplinks), ("change", uplinks - ours)):
            if names:
                run("firewall-cmd", _ZONE, *(f"--{verb}-interface={name}" for name in names))


def changes(
    cloud: str, chain: str, uplinks: Collection[str], listed: Sequence[str]
) -> list[list[str]]:
    """Return the iptables commands that make a chain accept exactly these uplinks.

    Args:
        uplinks: interface names.
        listed: the chain's current rules, as `iptables -S` prints them.
    """
    mark = f"atoll {short(cloud)}"
    ours = [rule for line in listed if mark in (rule := shlex.split(line))]
    desired = [
        [side, name, "-m", "comment", "--comment", mark, "-j", "ACCEPT"]
        for name in sorted(uplinks)
        for side in ("-i", "-o")
    ]
    return [
        *(["-D", chain, *rule[2:]] for rule in ours if rule[2:] not in desired),
        *(["-I", chain, *rule] for rule in desired if ["-A", chain, *rule] not in ours),
    ]


def _run(*command: str) -> str | None:
    """Return a program's output, or None if it fails."""
    try:
        return run(*command)
    except ProgramError:
        return None
