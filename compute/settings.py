"""What an operator can set about servers."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.config import setting
from atoll.config.settings import address_complaint

SHUTDOWN_S_MAX = 600


@dataclass(frozen=True, slots=True, kw_only=True)
class ComputeSettings:
    """Servers (Nova 2.1), and the guests on this host that they are."""

    driver: str = setting(
        "qemu",
        "What this host runs guests with: `qemu`, `libvirt`, `vsphere`, `xen`, or an entry point "
        "in the group `atoll.hypervisors`. It can be changed only while the host has no guest.",
    )
    accelerator: str = setting(
        "auto",
        "What runs guests: the processor's own virtualization (`kvm`), or emulation (`tcg`), which "
        "is ten times slower. `auto` takes `kvm` where a guest that is tried with it runs.",
        choices=("auto", "kvm", "tcg"),
    )
    cpu_model: str = setting(
        "Nehalem",
        "The processor that guests see, by QEMU's name of it. Guests move only between hosts that "
        "have all of its features; the default, x86-64-v2, is what distributions ask for today.",
    )
    vcpus_a_processor: float = setting(
        4.0, "How many processors of guests share one of a host.", low=0.1, high=100
    )
    memory_reserved_mib: int = setting(
        512, "Memory of each host that guests do not get, in MiB.", low=0, high=2**24
    )
    cgroup: str = setting(
        "",
        "The folder of a delegated cgroup v2, below which each guest gets its limits. By default "
        "that of the unit `atoll-guests`, if the node runs as `atoll node install` has it.",
    )
    shutdown_s: float = setting(
        30.0,
        "How long guests may take to shut down with their host, before they lose power.",
        low=0,
        high=SHUTDOWN_S_MAX,
    )
    port: int = setting(
        6203,
        "Where a host among several takes live migrations and serves consoles, at `bus.address`.",
        low=1,
        high=65_535,
    )
    vnc_listen: str = setting(
        "",
        "Where desktop VNC viewers connect, such as `0.0.0.0:5900`, with a console's token as "
        "their password. Browsers need none of this.",
        check=lambda address: address_complaint(address) if address else None,
    )
    evacuates: bool = setting(
        True,
        "Start the servers of a host on other hosts once it has been silent for 35 s. "
        "Set it alike on all hosts: it also has one that is cut off freeze its guests.",
    )
    offloads_shelved: bool = setting(
        True, "Take a shelved server off its host at once, and not only at `shelveOffload`."
    )
    reclaim_after_s: int = setting(
        0, "How long a deleted server can be restored; 0 deletes at once.", low=0, high=2**31
    )
