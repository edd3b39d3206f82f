"""Whether a host can have networks: what kernel and machine must have, and how to get it."""

from __future__ import annotations

from pathlib import Path

from atoll.errors import RefusedError
from atoll.log import get_logger
from net.agent.kernel import programs
from net.agent.kernel.nftables import RulesError, run
from net.agent.netns import inside
from net.agent.rules.table import chain, table, without_table
from net.preflight import lack_of_programs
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
"""What rules need of the kernel, tried on tables that are gone again at once."""


def prepare_ground() -> None:
    """Load and raise what networks need on this host.

    Raises:
        RefusedError: something is missing; the message says what, and how to get it.
    """
    if lack := lack_of_programs():
        raise RefusedError(lack)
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
    """Have bridged packets tracked, in our namespaces alone.

    In the host's own one the module would hand the packets of bridges that are there already to
    firewalls that were not made for them.
    """
    if _BRIDGE_SETTINGS.exists():
        return
    if not _load("br_netfilter"):
        raise RefusedError("this kernel cannot track bridged packets (module br_netfilter)")
    for file in _BRIDGE_SETTINGS.glob("bridge-nf-call-*"):
        file.write_text("0")


def _raise_thresholds() -> None:
    """Make room for neighbours: one table of them serves all namespaces."""
    for name, least in _THRESHOLDS.items():
        file = _NEIGHBOURS / name
        try:
            if file.exists() and int(file.read_text()) < least:
                file.write_text(str(least))
        except OSError as error:  # in a container: the machine's own value has to do
            log.warning("the table of neighbours stays small", setting=name, reason=str(error))


def _load(module: str) -> bool:
    """Load a module of the kernel; return whether it is there."""
    try:
        programs.run("modprobe", module)
    except programs.ProgramError:
        return False
    return True
