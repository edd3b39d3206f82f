"""``atoll meter``: what projects use and what it costs, and the proof that nobody changed it.

It reads the tables directly, whether or not the cloud is running.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from atoll.commands import data_option
from atoll.errors import OperatorError
from atoll.spreadsheets import as_text

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` answers at once
    from metering.cli.offline import Tables
    from metering.service.verify import Proof
    from metering.usage.costs import Cost

T = TypeVar("T")
COLUMNS = ("month", "project", "project_id", "metric", "quantity", "unit", "price", "cost")
"""Of the CSV file."""
EXIT_CHANGED = 1


def _read_month(_: click.Context, __: click.Parameter, text: str | None) -> str | None:
    if text is not None and not re.fullmatch(r"\d{4}-(0[1-9]|1[0-2])", text, re.ASCII):
        raise click.BadParameter(f'{text!r} is no month such as "2026-12"')
    return text


@click.group("meter", invoke_without_command=True)
@data_option
@click.option(
    "--month", callback=_read_month, help='Such as "2026-12", in UTC; by default the present one.'
)
@click.option("--project", metavar="NAME", help="Name or id of a project; by default all.")
@click.option(
    "--csv",
    "file",
    type=click.File("w", encoding="utf-8-sig", lazy=False),
    metavar="FILE",
    help="Write a table for a spreadsheet there; - is the terminal.",
)
@click.pass_context
def meter_group(
    context: click.Context, data: Path, month: str | None, project: str | None, file: Any
) -> None:
    """Show what projects use and what it costs; prove it."""
    if context.invoked_subcommand is not None:
        context.obj = data
        return

    async def run(tables: Tables) -> tuple[Sequence[Cost], Mapping[str, str], str]:
        names = await tables.names()
        chosen = None if project is None else _find(project, names)
        return await tables.costs(month, chosen), names, tables.settings.currency

    found, names, currency = _run(data, run)
    if file is not None:
        _write_csv(file, found, names)
        return
    if not found:
        click.echo("nothing was used")
    for id_ in dict.fromkeys(cost.project_id for cost in found):
        _show([cost for cost in found if cost.project_id == id_], names.get(id_, id_), currency)


@meter_group.command()
@click.option(
    "--head",
    "known_head",
    default="",
    metavar="HEAD",
    help="What an earlier run told as the head: nothing up to there can have been replaced.",
)
@click.pass_obj
def verify(data: Path, known_head: str) -> None:
    """Find readings that were changed, removed or inserted since they were sealed."""

    async def run(tables: Tables) -> tuple[Proof, str]:
        return await tables.prove(known_head), tables.signer.public_key

    proof, key = _run(data, run)
    for complaint in proof.complaints:
        click.echo(complaint)
    dropped = f", {proof.dropped} more are no longer kept" if proof.dropped else ""
    click.echo(f"{proof.readings} readings in {proof.batches} batches{dropped}")
    click.echo(f"key  {key}")
    click.echo(f"head {proof.head or '-'}")
    if proof.complaints:
        raise SystemExit(EXIT_CHANGED)


def _write_csv(file: Any, found: Sequence[Cost], names: Mapping[str, str]) -> None:
    import csv

    rows = csv.writer(file)
    rows.writerow(COLUMNS)
    for cost in found:
        texts = (cost.month, names.get(cost.project_id, ""), cost.project_id, cost.metric)
        numbers = (_number(cost.quantity), as_text(cost.unit), _number(cost.price))
        rows.writerow((*map(as_text, texts), *numbers, _number(cost.amount)))


def _show(found: Sequence[Cost], name: str, currency: str) -> None:
    """Show what one project used."""
    from metering.usage.costs import total_of

    total = total_of(found)
    printable = name if name.isprintable() else repr(name)
    click.echo(f"{printable}  {found[0].month}" + (f"  {total} {currency}" if total else ""))
    for cost in found:
        price = f"  {cost.amount:.2f} {currency}" if cost.price else ""
        click.echo(f"  {cost.metric:24}{cost.quantity:>16,.4f} {cost.unit}{price}")


def _number(value: Decimal) -> str:
    """Return a number with as many digits as it needs, and at most nine behind the point."""
    return f"{value:.9f}".rstrip("0").rstrip(".")


def _find(wanted: str, names: Mapping[str, str]) -> str:
    """Return the id of a project.

    Raises:
        OperatorError: there is none of that name, or more than one.
    """
    if wanted in names:
        return wanted
    found = [id_ for id_, name in names.items() if name == wanted]
    if len(found) != 1:
        several = "there are several; take the id" if found else "there is none"
        raise OperatorError(f"project {wanted}: {several}")
    return found[0]


def _run(data: Path, work: Callable[[Tables], Awaitable[T]]) -> T:
    """Do work with the tables.

    Raises:
        OperatorError: metering does not run on this node, or its tables cannot be read.
    """
    import trio

    from atoll.failures import Failure
    from atoll.sql import DatabaseError
    from metering.cli.offline import open_tables

    async def main() -> T:
        async with open_tables(data.absolute()) as tables:
            return await work(tables)

    try:
        return trio.run(main)
    except (Failure, DatabaseError) as error:
        raise OperatorError(str(error)) from error
