"""Checks that a host's kernel and programs support networks, and loads missing modules."""

from __future__ import annotations

from pathlib import Path

from atoll.errors import RefusedError
from atoll.log import get_logger
from net.agent.kernel import programs
from net.agent.kernel.nftables import RulesError, run
from net.agent.netns import inside
from net.agent.rules.table import chain, table, without_table
from net.preflight import check_programs
from net.protocol.host_names import HOST

log = get_logger()

_BRIDGE_SETTINGS = Path("/proc/sys/net/bridge")
_NEIGHBOURS = Path("/proc/sys/net/ipv4/neigh/default")
_THRESHOLDS = {"gc_thresh1": 4096, "gc_thresh2": 16_384, "gc_thresh3": 32_768}
_TRIAL = "atoll_trial"
_PARTS = (
    ("bridge", ("meta mark 1 accept",), "type filter hook forward priority filter;"),
    (
        "inet",
        (
            "ct state new ct count over 1 limit rate 1/second accept",
            "fib daddr type local accept",
            "ct zone set 1",
        ),
        "type filter hook prerouting priority filter;",
    ),
    ("ip", ("masquerade",), "type nat hook postrouting priority srcnat;"),
)
"""The nftables features that the rules need, tested in tables that are deleted at once."""


def prepare_kernel() -> None:
    """Load the kernel modules and raise the limits that networks need.

    Raises:
        RefusedError: a requirement is missing; the message names it and the remedy.
    """
    if problem := check_programs():
        raise RefusedError(problem)
    if not Path("/dev/net/tun").exists() and not _load("tun"):
        raise RefusedError("this kernel has no taps (module tun)")
    _load_bridge_filter()
    try:
        inside(HOST, _try_rules)
    except (OSError, RulesError) as error:
        raise RefusedError(f"this kernel lacks a part of nftables: {error}") from error
    _raise_thresholds()


def _try_rules() -> None:
    for family, rules, hook in _PARTS:
        run(table(family, _TRIAL, chain("c", *rules, hook=hook)) + without_table(family, _TRIAL))


def _load_bridge_filter() -> None:
    """Load br_netfilter, so that bridged packets are tracked, but only in Atoll's namespaces.

    In the host's own namespace, the module would pass the traffic of existing bridges to firewalls
    that do not expect it.
    """
    if _BRIDGE_SETTINGS.exists():
        return
    if not _load("br_netfilter"):
        raise RefusedError("this kernel cannot track bridged packets (module br_netfilter)")
    for file in _BRIDGE_SETTINGS.glob("bridge-nf-call-*"):
        file.write_text("0")


def _raise_thresholds() -> None:
    """Enlarge the neighbour table, which all namespaces share."""
    for name, least in _THRESHOLDS.items():
        file = _NEIGHBOURS / name
        try:
            if file.exists() and int(file.read_text()) < least:
                file.write_text(str(least))
        except OSError as error:  # in a container, the machine's value has to suffice
            log.warning("cannot enlarge the neighbour table", setting=name, reason=str(error))


def _load(module: str) -> bool:
    """Load a kernel module; return whether that succeeded."""
    try:
        programs.run("modprobe", module)
    except programs.ProgramError:
        return False
    return True
