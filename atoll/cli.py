"""The root of the command line; a command's module is imported when the command is used."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

import click

from atoll import __version__
from atoll.compiled import ROOT
from atoll.errors import OperatorError, explain
from atoll.host.collisions import find_collision
from atoll.registry import COMMANDS, TASKS, load

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

EXIT_REFUSED = 2
EXIT_INTERRUPTED = 130
SYNONYMS = {"reboot": "restart", "login": "dashboard", "list": "ls", "delete": "rm"}
"""Words that other tools use, and the command that is suggested for them."""


class LazyGroup(click.Group):
    """A group whose commands are listed in the registry."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of the commands, in the registry's order."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import a command."""
        if cmd_name not in COMMANDS:
            return None
        command: click.Command = load(COMMANDS[cmd_name][0])
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find a command; for an unknown one, suggest what may have been meant."""
        name = args[0]
        if name not in COMMANDS and not name.startswith("-") and not ctx.resilient_parsing:
            from difflib import get_close_matches

            near = get_close_matches(name.lower(), [*COMMANDS, *SYNONYMS], n=1)
            meant = SYNONYMS.get(near[0], near[0]) if near else None
            hint = f"Did you mean {meant!r}?" if meant else "See atoll --help."
            ctx.fail(f"No such command {name!r}. {hint}")
        if not ctx.resilient_parsing and (line := find_collision(ROOT, sys.path)):
            raise OperatorError(line)
        return super().resolve_command(ctx, args)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete the name of a command without importing any of them."""
        from click.shell_completion import CompletionItem

        names = [name for name in COMMANDS if name.startswith(incomplete)]
        items = [CompletionItem(name, help=COMMANDS[name][1]) for name in names]
        return items + click.Command.shell_complete(self, ctx, incomplete)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the commands by task, without importing any of them."""
        width = max(map(len, COMMANDS))
        for task, names in commands_by_task().items():
            with formatter.section(task):
                formatter.write_dl([(name.ljust(width), COMMANDS[name][1]) for name in names])


def commands_by_task() -> dict[str, list[str]]:
    """Return the names of all commands, under the headings of the help."""
    tasks = {task: [one for one in names if one in COMMANDS] for task, names in TASKS.items()}
    listed = {name for names in tasks.values() for name in names}
    tasks["Other commands"] = [name for name in COMMANDS if name not in listed]
    return {task: names for task, names in tasks.items() if names}


@click.group(
    cls=LazyGroup,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
@click.version_option(__version__, message="atoll %(version)s")
def cli() -> None:
    """A cloud in one package: objects, volumes, networks and servers. Begin with: atoll up."""


def main() -> None:
    """Run the command line."""
    run(cli)


def run(command: click.Command, name: str | None = None) -> None:
    """Run a command as the whole program.

    An error that the operator can fix prints one line and exits with code 2.
    """
    if os.geteuid() == 0 and ROOT.stat().st_uid != 0:
        # Under sudo, a user's environment must not get bytecode that only root can delete.
        sys.dont_write_bytecode = True
        os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    try:
        sys.exit(command.main(prog_name=name, standalone_mode=False))
    except click.exceptions.NoArgsIsHelpError as error:
        error.show()
        sys.exit(EXIT_REFUSED)
    except click.ClickException as error:
        _fail(error.format_message())
    except click.Abort:
        sys.exit(EXIT_INTERRUPTED)
    except Exception as error:
        line = explain(error)
        if line is None:
            raise
        _fail(line)
    except BaseExceptionGroup as group:  # trio wraps a Ctrl-C that arrives within a nursery
        if group.subgroup(KeyboardInterrupt) is None:
            raise
        sys.exit(EXIT_INTERRUPTED)


def _fail(line: str) -> None:
    click.echo(f"atoll: {line}", err=True)
    sys.exit(EXIT_REFUSED)
