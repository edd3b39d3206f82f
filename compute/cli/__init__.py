"""``atoll compute``: commands that list and drain hosts, and find and repair drift."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from atoll.commands import data_option, json_option
from atoll.console import print_json, print_table, progress

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` answers at once
    from compute.cli.drain import Operator

_CAPACITY = ("servers", "vCPU", "memory, MB")


@click.group("compute")
def compute_group() -> None:
    """List and drain hosts; find and repair drift."""


@compute_group.command()
@data_option
@json_option
def hosts(data: Path, as_json: bool) -> None:
    """List the hosts with their used and total capacity."""
    if as_json:
        print_json(_hosts(_operator(data)))
        return
    rows = [
        (one["host"], one["zone"], one["state"], one["status"], *_capacity([one]))
        for one in _hosts(_operator(data))
    ]
    print_table(("host", "zone", "state", "status", *_CAPACITY), rows)


@compute_group.command()
@data_option
@json_option
def cells(data: Path, as_json: bool) -> None:
    """List placement cells (hosts with the same zone and aggregates) and their capacity."""
    operator = _operator(data)
    members = {
        one["name"]: set(one["hosts"]) for one in operator.listing("os-aggregates", "aggregates")
    }
    by_cell: dict[tuple[str, tuple[str, ...]], list[Any]] = {}
    for host in _hosts(operator):
        names = tuple(name for name in sorted(members) if host["host"] in members[name])
        by_cell.setdefault((host["zone"], names), []).append(host)
    rows, views = [], []
    for (zone, names), cell_hosts in sorted(by_cell.items()):
        usable = [one for one in cell_hosts if (one["state"], one["status"]) == ("up", "enabled")]
        largest = max((one["free_ram_mb"] for one in usable), default=0)
        rows.append(
            (
                zone,
                ", ".join(names) or "-",
                f"{len(usable)}/{len(cell_hosts)}",
                *_capacity(cell_hosts),
                largest,
            )
        )
        views.append(
            {"zone": zone, "aggregates": names, "largest_fit_mb": largest, "hosts": cell_hosts}
        )
    if as_json:
        print_json(views)
        return
    print_table(("zone", "aggregates", "usable hosts", *_CAPACITY, "largest fit, MB"), rows)


@compute_group.command()
@data_option
@json_option
def drift(data: Path, as_json: bool) -> None:
    """List differences between the database and the hosts; exit with 1 if there are any."""
    entries = _operator(data).request("GET", "os-drift")["drift"]
    if as_json:
        print_json(entries)
    else:
        _print_drift(entries, "no drift")
    if entries:
        raise SystemExit(1)


@compute_group.command()
@data_option
@click.option(
    "--end-unknown",
    is_flag=True,
    help="Also destroy guests that are not in the database. After a restore they may be in use.",
)
def mend(data: Path, end_unknown: bool) -> None:
    """Recompute allocations, fail abandoned tasks, and make hosts retry their guests."""
    done = _operator(data).request(
        "POST", "os-drift/action", {"mend": {"end_unknown": end_unknown}}
    )
    _print_drift(done["drift"], "nothing to mend")


@compute_group.command()
@data_option
@click.argument("host")
def drain(data: Path, host: str) -> None:
    """Disable HOST and migrate its servers: live if they run, by evacuation if HOST is down."""
    drain_host(data, host)


@progress("Moving servers")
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


def _capacity(rows: Sequence[Any]) -> tuple[object, ...]:
    def total(name: str) -> int:
        return sum(host[name] for host in rows)

    taken = (f"{total(f'{name}_used')}/{total(name)}" for name in ("vcpus", "memory_mb"))
    return total("running_vms"), *taken


def _print_drift(entries: Sequence[Any], otherwise: str) -> None:
    if entries:
        rows = [(one["kind"], one["host"], one["server_id"], one["detail"]) for one in entries]
        print_table(("drift", "host", "server", "detail"), rows)
    else:
        click.echo(otherwise)
