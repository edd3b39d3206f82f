"""Generates docs/reference/cli.md from the click commands: ``python -m atoll.cli_reference``."""

from __future__ import annotations

import sys
from collections.abc import Iterator

import click

from atoll.cli import cli
from atoll.registry import COMMANDS

WIDTH = 100
"""Fixed, so that the page does not depend on the terminal in which it is generated."""

_INTRODUCTION = """\
# Commands

The `--help` of every command. `make docs` generates this page; do not edit it.

In a checkout, the program is `.venv/bin/atoll`. A command that is refused prints one line and exits
with status 2. Flags follow the full command: every command that works on a cloud takes `--data`,
and every listing takes `--json`. [`atoll completion`](#atoll-completion) sets up shell completion.

| command | purpose |
| --- | --- |
"""


def reference() -> str:
    """Return the page: a table of the top-level commands, then the help of every command."""
    rows = "".join(
        f"| [`atoll {name}`](#atoll-{name}) | {summary} |\n"
        for name, (_, summary) in COMMANDS.items()
    )
    root = click.Context(
        cli, info_name="atoll", terminal_width=WIDTH, max_content_width=WIDTH, help_option_names=[]
    )
    return _INTRODUCTION + rows + "".join(_sections(root, level=2))


def _sections(parent: click.Context, level: int) -> Iterator[str]:
    """Yield a section for each visible command below a group, depth first."""
    group = parent.command
    if not isinstance(group, click.Group):
        return
    for name in group.list_commands(parent):
        command = group.get_command(parent, name)
        if command is None or command.hidden:
            continue
        context = click.Context(command, parent, name)
        yield f"\n{'#' * level} {context.command_path}\n```text\n{context.get_help()}\n```\n"
        yield from _sections(context, level + 1)


if __name__ == "__main__":
    sys.stdout.write(reference())
