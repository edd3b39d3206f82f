"""Lists and deletes entries of the kernel's connection tracking table."""

from __future__ import annotations

import errno
from collections.abc import Callable
from ipaddress import ip_address
from socket import AF_INET, AF_INET6
from typing import Any

from net.agent.connection_filter import Flow
from net.agent.kernel.state import SETTINGS
from net.protocol.networks import ICMP, ICMP6


def list_connections(count_max: int) -> list[Flow]:
    """Return the tracked connections in this thread's namespace; none if there are too many.

    Raises:
        OSError: the kernel refuses.
    """
    from pyroute2 import Conntrack, NetlinkError  # slow to import, and often not needed

    flows: list[Flow] = []
    for family in (AF_INET, AF_INET6) if 0 < _count() <= count_max else ():
        with Conntrack(nfgen_family=family) as table:
            try:
                flows += map(_flow, table.dump_entries())
            except NetlinkError as error:
                raise OSError(error.code, "cannot list the conntrack entries") from error
    return flows


def delete_connections(allows: Callable[[Flow], bool]) -> None:
    """Delete the tracked connections in this thread's namespace that `allows` rejects.

    Raises:
        OSError: the kernel refuses.
    """
    for family in (AF_INET, AF_INET6) if _count() else ():
        _delete_connections(family, allows)


def _count() -> int:
    return int((SETTINGS / "netfilter/nf_conntrack_count").read_text())


def _delete_connections(family: int, allows: Callable[[Flow], bool]) -> None:
    from pyroute2 import Conntrack, NetlinkError  # slow to import, and often not needed

    with Conntrack(nfgen_family=family) as table:
        for entry in [one for one in table.dump_entries() if not allows(_flow(one))]:
            try:
                table.entry("del", tuple_orig=entry.tuple_orig, zone=entry.zone)
            except NetlinkError as error:
                if error.code != errno.ENOENT:  # else it has already ended
                    raise OSError(error.code, "cannot delete a conntrack entry") from error


def _flow(entry: Any) -> Flow:
    first, reply = entry.tuple_orig, entry.tuple_reply
    after = Flow(ip_address(reply.daddr), ip_address(reply.saddr), first.proto, reply.sport)
    is_icmp = first.proto in (ICMP, ICMP6)
    number, code = (first.icmp_type, first.icmp_code) if is_icmp else (first.dport, None)
    return Flow(ip_address(first.saddr), ip_address(first.daddr), first.proto, number, code, after)
