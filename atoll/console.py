"""Tables and progress displays for commands.

`rich` draws them. It is imported on first use, because importing it costs more than most commands
take, and the processes of a cloud never need it.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, TypeVar

import click

if TYPE_CHECKING:
    from rich.progress import Progress as Display
    from rich.progress import TaskID

T = TypeVar("T")
_UNLIMITED_WIDTH = 100_000


def table_lines(
    header: Sequence[str], rows: Iterable[Sequence[object]], *, right: Collection[str] = ()
) -> list[str]:
    """Return a table as plain lines, one for each row, so that `grep` and `awk` can read it.

    Args:
        header: the titles of the columns.
        rows: the cells; None is shown as "-". Control characters are escaped, because names that
            tenants chose must not send commands to the operator's terminal.
        right: the titles of the columns that are aligned to the right.
    """
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text

    table = Table(box=None, pad_edge=False, padding=(0, 1))
    for title in header:
        table.add_column(Text(title), justify="right" if title in right else "left", no_wrap=True)
    for row in rows:
        table.add_row(*(Text("-" if cell is None else printable(str(cell))) for cell in row))
    console = Console(width=_UNLIMITED_WIDTH, height=1)
    return ["".join(part.text for part in line).rstrip() for line in console.render_lines(table)]


def print_table(
    header: Sequence[str], rows: Iterable[Sequence[object]], *, right: Collection[str] = ()
) -> None:
    """Print a table, with a bold header on a terminal; see `table_lines`."""
    first, *rest = table_lines(header, rows, right=right)
    click.secho(first, bold=True)
    for line in rest:
        click.echo(line)


def print_json(value: object) -> None:
    """Print the result of a command that was given `--json`."""
    click.echo(json.dumps(value, indent=2, default=str))


def print_listing(views: Sequence[T], line: Callable[[T], str], *, as_json: bool) -> None:
    """Print a listing without a header: one line for each item, or all of them as JSON."""
    if as_json:
        print_json(views)
        return
    for view in views:
        click.echo(printable(line(view)))


def format_size(size_bytes: float) -> str:
    """Return a size with a binary unit, such as "1.5 GiB"."""
    for power, unit in ((50, "PiB"), (40, "TiB"), (30, "GiB"), (20, "MiB")):
        if size_bytes >= 2**power:
            return f"{size_bytes / 2**power:.1f} {unit}"
    return f"{size_bytes / 2**10:.0f} KiB"


def printable(text: str) -> str:
    """Return a text with its control characters escaped."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)


class Progress:
    """The state of one long operation, as `progress` displays it."""

    def __init__(self, shown: tuple[Display, TaskID] | None = None) -> None:
        """Without a display, all methods do nothing."""
        self._shown = shown

    def update(
        self, text: str | None = None, *, done: float | None = None, total: float | None = None
    ) -> None:
        """Change the text, the amount done, or the total. What is not given stays."""
        if self._shown is not None:
            display, task = self._shown
            text = text and printable(text)
            display.update(task, description=text, completed=done, total=total)

    def advance(self, amount: float = 1) -> None:
        """Add to the amount done."""
        if self._shown is not None:
            display, task = self._shown
            display.advance(task, amount)


@contextmanager
def progress(
    text: str, total: float | None = None, *, in_bytes: bool = False
) -> Iterator[Progress]:
    """Show progress on standard error while the block runs, and erase it afterwards.

    Nothing is shown unless standard error is a terminal. A thread redraws the display, so do not
    fork within the block. Lines that are printed within it appear above the display. It can also
    decorate a command.

    Args:
        text: what is being done, such as "Downloading debian-13".
        total: the amount of work; while it is unknown, the bar only pulses.
        in_bytes: whether amounts are shown as sizes, with a speed.
    """
    if not sys.stderr.isatty():
        yield Progress()
        return
    from rich import progress as parts
    from rich.console import Console

    amounts = (
        (parts.DownloadColumn(binary_units=True), parts.TransferSpeedColumn())
        if in_bytes
        else (parts.TaskProgressColumn(),)
    )
    display = parts.Progress(
        parts.SpinnerColumn(),
        parts.TextColumn("{task.description}", markup=False),
        parts.BarColumn(bar_width=20),
        *amounts,
        parts.TimeElapsedColumn(),
        console=Console(stderr=True),
        transient=True,
        redirect_stdout=sys.stdout.isatty(),
        refresh_per_second=5,
    )
    with display:
        yield Progress((display, display.add_task(printable(text), total=total)))
