"""Chooses a host for a server: filters say who cannot have it, and weighers who should.

Both are plain functions; one more is a line in `FILTERS` or `WEIGHERS`. A new weigher must also
show in the shortlist of `compute.service.hosts.allocations`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

_LIKING = {"soft-affinity": 1, "soft-anti-affinity": -1}
_GB = 1024
"""In MB, as Nova's users know them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """A host as far as placement asks.

    Attributes:
        zone: its availability zone.
        is_enabled: whether operators let it have new servers.
        is_up: whether its agent was heard of lately.
        vcpus: that its guests may have together.
        vcpus_used: that they have.
        memory_mib: that its guests may have together.
        memory_used_mib: that they have.
        servers: ids of those on it that the request asks about.
        labels: what the metadata of its aggregates says, with all values of each key.
        live_kind: equal among hosts that can send each other running guests; empty if it cannot.
        is_stopping: whether it shuts down.
    """

    name: str
    zone: str
    is_enabled: bool
    is_up: bool
    vcpus: int
    vcpus_used: int
    memory_mib: int
    memory_used_mib: int
    servers: frozenset[str] = frozenset()
    labels: Mapping[str, Sequence[str]] = field(default_factory=dict)
    live_kind: str = ""
    is_stopping: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """What a server needs.

    Attributes:
        vcpus: processors.
        memory_mib: memory.
        zone: the only zone that it may be in; empty for any.
        host: the only host that it may be on; empty for any.
        near: servers of which one must be on the same host.
        apart_from: servers of which none may be.
        policy: of its server group, if it is in one.
        group: the other servers of that group which have a host.
        per_host_max: how many of a group with anti-affinity may share a host.
        project_id: whose it is.
        labels: that its host must have.
        homes: hosts to which its disks are bound.
        leaves: the host that it is to leave.
        live_kind: that its host must be of, if it moves while it runs.
    """

    vcpus: int
    memory_mib: int
    zone: str = ""
    host: str = ""
    near: frozenset[str] = frozenset()
    apart_from: frozenset[str] = frozenset()
    policy: str = ""
    group: frozenset[str] = frozenset()
    per_host_max: int = 1
    project_id: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    homes: frozenset[str] = frozenset()
    leaves: str = ""
    live_kind: str = ""

    @property
    def asks_about(self) -> frozenset[str]:
        """The servers whose hosts matter."""
        return self.near | self.apart_from | self.group


class Obstacle(NamedTuple):
    """Why a host cannot have a server.

    Attributes:
        one: of a single host: "is disabled", or "lacks {} of memory".
        many: of several.
        missing: how much, where something is.
        unit: of that: "MB" or "vCPU".
    """

    one: str
    many: str
    missing: int = 0
    unit: str = ""


Filter = Callable[[Candidate, Request], Obstacle | None]
"""Returns what is in the way, or nothing where the host could have the server."""
Weigher = Callable[[Candidate, Request], int]
"""Returns how well a host would do; a later weigher decides only among equals."""


def is_wanted(host: Candidate, request: Request) -> Obstacle | None:
    """Keep to the host and the zone that were asked for."""
    if host.name == request.leaves:
        return Obstacle("is the one that it leaves", "are the one that it leaves")
    if request.host and host.name != request.host:
        return Obstacle("is not the one asked for", "are not the one asked for")
    if request.zone and host.zone != request.zone:
        return Obstacle("is in another zone", "are in other zones")
    return None


def is_ready(host: Candidate, _request: Request) -> Obstacle | None:
    """Keep to hosts that work."""
    if not host.is_enabled:
        return Obstacle("is disabled", "are disabled")
    if not host.is_up:
        return Obstacle("does not answer", "do not answer")
    return Obstacle("is shutting down", "are shutting down") if host.is_stopping else None


def is_meant(host: Candidate, request: Request) -> Obstacle | None:
    """Keep to what the metadata of aggregates says of projects and flavors."""
    if request.project_id not in host.labels.get("filter_tenant_id", (request.project_id,)):
        return Obstacle("is kept for other projects", "are kept for other projects")
    if any(value not in host.labels.get(key, ()) for key, value in request.labels.items()):
        return Obstacle("lacks what the flavor asks for", "lack what the flavor asks for")
    return None


def can_run(host: Candidate, request: Request) -> Obstacle | None:
    """Keep to hosts that reach the server's disks, and can take its guest."""
    if request.homes - {host.name}:
        return Obstacle("cannot reach its disks", "cannot reach its disks")
    if request.live_kind not in ("", host.live_kind):
        return Obstacle("has another hypervisor or CPU", "have other hypervisors or CPUs")
    return None


def keeps_company(host: Candidate, request: Request) -> Obstacle | None:
    """Keep servers together, or apart."""
    fellows = len(request.group & host.servers)
    misses_group = request.policy == "affinity" and request.group and not fellows
    if misses_group or (request.near and not request.near & host.servers):
        return Obstacle("is not where the others are", "are not where the others are")
    is_crowded = request.policy == "anti-affinity" and fellows >= request.per_host_max
    if is_crowded or request.apart_from & host.servers:
        return Obstacle("has another one of the group", "have others of the group")
    return None


def has_memory(host: Candidate, request: Request) -> Obstacle | None:
    """Keep to hosts with enough memory."""
    missing = request.memory_mib - (host.memory_mib - host.memory_used_mib)
    if missing <= 0:
        return None
    return Obstacle("lacks {} of memory", "lack {} of memory", missing, "MB")


def has_processors(host: Candidate, request: Request) -> Obstacle | None:
    """Keep to hosts with enough processors."""
    missing = request.vcpus - (host.vcpus - host.vcpus_used)
    return Obstacle("lacks {}", "lack {}", missing, "vCPU") if missing > 0 else None


FILTERS: Sequence[Filter] = (
    is_wanted,
    is_ready,
    is_meant,
    can_run,
    keeps_company,
    has_memory,
    has_processors,
)


def company(host: Candidate, request: Request) -> int:
    """Prefer the company that the server's group asks for."""
    return _LIKING.get(request.policy, 0) * len(request.group & host.servers)


def free_memory(host: Candidate, _request: Request) -> int:
    """Prefer hosts with more free memory."""
    return host.memory_mib - host.memory_used_mib


WEIGHERS: Sequence[Weigher] = (company, free_memory)


def obstacle_of(host: Candidate, request: Request) -> Obstacle | None:
    """Return the first reason why a host cannot have a server."""
    for one in FILTERS:
        if obstacle := one(host, request):
            return obstacle
    return None


def choose(hosts: Iterable[Candidate], request: Request) -> Candidate | None:
    """Return the best host for a server, if any can have it; of equal ones the first by name."""
    ranked = sorted(hosts, key=lambda host: _rank(host, request))
    return next((host for host in ranked if obstacle_of(host, request) is None), None)


def _rank(host: Candidate, request: Request) -> tuple[list[int], str]:
    return [-weigh(host, request) for weigh in WEIGHERS], host.name


def choose_each(
    hosts: Iterable[Candidate], request: Request, server_ids: Iterable[str]
) -> dict[str, Candidate]:
    """Return the hosts of as many equal servers as fit; each sees where the earlier ones went."""
    current, chosen = {host.name: host for host in hosts}, {}
    for server_id in server_ids:
        host = choose(current.values(), request)
        if host is None:
            break
        chosen[server_id] = host
        current[host.name] = replace(
            host,
            vcpus_used=host.vcpus_used + request.vcpus,
            memory_used_mib=host.memory_used_mib + request.memory_mib,
            servers=host.servers | {server_id},
        )
        request = replace(request, group=request.group | {server_id})
    return chosen


def explain(hosts: Collection[Candidate], request: Request) -> str:
    """Return why hosts cannot have a server: "3 hosts: 2 lack 1.5 GB of memory, 1 is disabled"."""
    if not (count := len(hosts)):
        return "There is no host yet"
    obstacles: dict[str, list[Obstacle]] = {}
    for obstacle in filter(None, (obstacle_of(host, request) for host in hosts)):
        obstacles.setdefault(obstacle.one, []).append(obstacle)
    reasons = []
    for same in sorted(obstacles.values(), key=len, reverse=True):
        least = min(same, key=lambda one: one.missing)
        told = least.one if len(same) == 1 else least.many
        reasons.append(f"{len(same)} {told.format(_amount(least))}")
    return f"{count} host{'s' if count > 1 else ''}: {', '.join(reasons)}"


def _amount(obstacle: Obstacle) -> str:
    if obstacle.unit == "MB" and obstacle.missing >= _GB:
        return f"{obstacle.missing / _GB:.1f} GB"
    return f"{obstacle.missing} {obstacle.unit}"
