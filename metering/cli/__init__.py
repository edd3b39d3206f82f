"""``atoll meter``: shows projects' usage and costs, and verifies the ledger.

It reads the database directly, whether or not the cloud is running.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click
from click.core import ParameterSource

from atoll.commands import data_option, json_option
from atoll.console import print_json, progress
from atoll.errors import OperatorError
from atoll.spreadsheets import as_text

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from metering.cli.offline import Tables
    from metering.service.verify import Verifier
    from metering.usage.costs import Cost

T = TypeVar("T")
COLUMNS = ("month", "project", "project_id", "metric", "quantity", "unit", "price", "cost")
"""The columns of the CSV file."""
_NUMBERS = ("quantity", "price", "cost")
EXIT_CHANGED = 1


def _read_month(_: click.Context, __: click.Parameter, text: str | None) -> str | None:
    if text is not None and not re.fullmatch(r"\d{4}-(0[1-9]|1[0-2])", text, re.ASCII):
        raise click.BadParameter(f'{text!r} is not a month such as "2026-12"')
    return text


@click.group("meter", invoke_without_command=True)
@data_option
@click.option(
    "--month",
    callback=_read_month,
    help='A month in UTC, such as "2026-12"; by default the current one.',
)
@click.option("--project", metavar="NAME", help="Name or id of a project; by default all.")
@click.option(
    "--csv",
    "file",
    type=click.File("w", encoding="utf-8-sig", lazy=False),
    metavar="FILE",
    help="Write the usage to a CSV file; - means standard output.",
)
@json_option
@click.pass_context
def meter_group(
    context: click.Context,
    data: Path,
    month: str | None,
    project: str | None,
    file: Any,
    as_json: bool,
) -> None:
    """Show projects' usage and costs."""
    if as_json and (file is not None or context.invoked_subcommand):
        raise click.UsageError("--json prints the usage; it cannot go with --csv or verify")
    if context.invoked_subcommand is not None:
        if context.get_parameter_source("data") is ParameterSource.COMMANDLINE:
            context.obj = data
        return

    async def run(tables: Tables) -> tuple[Sequence[Cost], Mapping[str, str], str]:
        names = await tables.names()
        chosen = None if project is None else _find(project, names)
        return await tables.costs(month, chosen), names, tables.settings.currency

    costs, names, currency = _run(data, run)
    if file is not None:
        _write_csv(file, costs, names)
        return
    if as_json:
        print_json([{**_view(cost, names), "currency": currency} for cost in costs])
        return
    if not costs:
        click.echo("no usage recorded")
    for id_ in dict.fromkeys(cost.project_id for cost in costs):
        _show([cost for cost in costs if cost.project_id == id_], names.get(id_, id_), currency)


@meter_group.command()
@data_option
@click.option(
    "--head",
    "known_head",
    default="",
    metavar="HEAD",
    help="The head that an earlier run printed; checks that the ledger still contains it.",
)
@click.pass_obj
def verify(data_of_group: Path | None, data: Path, known_head: str) -> None:
    """Find readings that were changed, removed or inserted since they were sealed."""

    async def run(tables: Tables) -> tuple[Verifier, str]:
        return await tables.verify(known_head), tables.signer.public_key

    with progress("Verifying the ledger"):
        verifier, key = _run(data_of_group or data, run)
    for problem in verifier.problems:
        click.echo(problem)
    dropped = f", {verifier.dropped} more are no longer kept" if verifier.dropped else ""
    click.echo(f"{verifier.readings} readings in {verifier.batches} batches{dropped}")
    click.echo(f"key  {key}")
    click.echo(f"head {verifier.head or '-'}")
    if verifier.problems:
        raise SystemExit(EXIT_CHANGED)


def _write_csv(file: Any, costs: Sequence[Cost], names: Mapping[str, str]) -> None:
    import csv

    rows = csv.writer(file)
    rows.writerow(COLUMNS)
    for cost in costs:
        view = _view(cost, names)
        rows.writerow(view[name] if name in _NUMBERS else as_text(view[name]) for name in COLUMNS)


def _view(cost: Cost, names: Mapping[str, str]) -> dict[str, str]:
    """Return a cost by the names of `COLUMNS`; numbers are decimal strings."""
    texts = (cost.month, names.get(cost.project_id, ""), cost.project_id, cost.metric)
    numbers = (_number(cost.quantity), cost.unit, _number(cost.price), _number(cost.amount))
    return dict(zip(COLUMNS, (*texts, *numbers), strict=True))


def _show(costs: Sequence[Cost], name: str, currency: str) -> None:
    """Print one project's usage and costs."""
    from metering.usage.costs import total_of

    total = total_of(costs)
    printable = name if name.isprintable() else repr(name)
    click.echo(f"{printable}  {costs[0].month}" + (f"  {total} {currency}" if total else ""))
    for cost in costs:
        price = f"  {cost.amount:.2f} {currency}" if cost.price else ""
        click.echo(f"  {cost.metric:24}{cost.quantity:>16,.4f} {cost.unit}{price}")


def _number(value: Decimal) -> str:
    """Format a number with at most nine decimal places, and no trailing zeros."""
    return f"{value:.9f}".rstrip("0").rstrip(".")


def _find(project: str, names: Mapping[str, str]) -> str:
    """Return the id of a project that is given by name or id.

    Raises:
        OperatorError: no project has the name, or several do.
    """
    if project in names:
        return project
    ids = [id_ for id_, name in names.items() if name == project]
    if len(ids) != 1:
        problem = "the name is ambiguous; use the id" if ids else "not found"
        raise OperatorError(f"project {project}: {problem}")
    return ids[0]


def _run(data: Path, function: Callable[[Tables], Awaitable[T]]) -> T:
    """Open metering's database, and run an async function on it.

    Raises:
        OperatorError: metering does not run on this node, or its tables cannot be read.
    """
    import trio

    from atoll.failures import Failure
    from atoll.sql import DatabaseError
    from metering.cli.offline import open_tables

    async def main() -> T:
        async with open_tables(data.absolute()) as tables:
            return await function(tables)

    try:
        return trio.run(main)
    except (Failure, DatabaseError) as error:
        raise OperatorError(str(error)) from error
