"""``atoll compute``: hosts, the cells of placement, and drift between tables and hosts."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from atoll.commands import data_option

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` answers at once
    from compute.cli.drain import Operator

_ROOM = ("servers", "vCPU", "memory, MB")


@click.group("compute")
def compute_group() -> None:
    """List and drain hosts; find and mend drift."""


@compute_group.command()
@data_option
def hosts(data: Path) -> None:
    """List the hosts, and how much of each is taken."""
    rows = [
        (one["host"], one["zone"], one["state"], one["status"], *_room([one]))
        for one in _hosts(_operator(data))
    ]
    _print(("host", "zone", "state", "status", *_ROOM), rows)


@compute_group.command()
@data_option
def cells(data: Path) -> None:
    """List the cells of placement: hosts of the same zone and aggregates, and their room."""
    operator = _operator(data)
    members = {
        one["name"]: set(one["hosts"]) for one in operator.listing("os-aggregates", "aggregates")
    }
    found: dict[tuple[str, str], list[Any]] = {}
    for host in _hosts(operator):
        names = ", ".join(name for name in sorted(members) if host["host"] in members[name])
        found.setdefault((host["zone"], names or "-"), []).append(host)
    rows = []
    for cell, some in sorted(found.items()):
        usable = [one for one in some if (one["state"], one["status"]) == ("up", "enabled")]
        largest = max((one["free_ram_mb"] for one in usable), default=0)
        rows.append((*cell, f"{len(usable)}/{len(some)}", *_room(some), largest))
    _print(("zone", "aggregates", "usable hosts", *_ROOM, "largest fit, MB"), rows)


@compute_group.command()
@data_option
def drift(data: Path) -> None:
    """List where the tables and the hosts disagree; exit with 1 if they do."""
    found = _operator(data).ask("GET", "os-drift")["drift"]
    _print_drift(found, "no drift")
    if found:
        raise SystemExit(1)


@compute_group.command()
@data_option
@click.option(
    "--end-unknown",
    is_flag=True,
    help="Also end guests that the tables do not know. After a restore they may be somebody's.",
)
def mend(data: Path, end_unknown: bool) -> None:
    """Count allocations anew, end orphaned tasks, and have hosts try their guests again."""
    done = _operator(data).ask("POST", "os-drift/action", {"mend": {"end_unknown": end_unknown}})
    _print_drift(done["drift"], "nothing to mend")


@compute_group.command()
@data_option
@click.argument("host")
def drain(data: Path, host: str) -> None:
    """Disable HOST and move its servers away: running ones live, those of a dead host anew."""
    drain_host(data, host)


def drain_host(data: Path, host: str) -> None:
    """Empty a host, and print where each server went; raises OperatorError."""
    _operator(data).drain(host, click.echo)


def _operator(data: Path) -> Operator:
    from compute.cli.drain import Operator

    return Operator(data)


def _hosts(operator: Operator) -> list[Any]:
    sizes = {one["id"]: one for one in operator.listing("os-hypervisors/detail", "hypervisors")}
    services = operator.listing("os-services", "services")
    return [sizes[one["id"]] | one for one in services if one["id"] in sizes]


def _room(some: Sequence[Any]) -> tuple[object, ...]:
    def total(name: str) -> int:
        return sum(host[name] for host in some)

    taken = (f"{total(f'{name}_used')}/{total(name)}" for name in ("vcpus", "memory_mb"))
    return total("running_vms"), *taken


def _print_drift(found: Sequence[Any], otherwise: str) -> None:
    if found:
        rows = [(one["kind"], one["host"], one["server_id"], one["detail"]) for one in found]
        _print(("drift", "host", "server", "detail"), rows)
    else:
        click.echo(otherwise)


def _print(head: Sequence[str], rows: Sequence[Sequence[object]]) -> None:
    widths = [max(len(str(cell)) for cell in column) for column in zip(head, *rows, strict=True)]
    for row in (head, *rows):
        click.echo("  ".join(map(str.ljust, map(str, row), widths)).rstrip())
