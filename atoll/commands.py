"""The options that commands share, and the commands that need no other layer."""

from __future__ import annotations

import re
import sys
from contextlib import suppress
from pathlib import Path

import click

from atoll import __version__
from atoll.data_folder import DEFAULT_FOLDER, DataFolder
from atoll.errors import NotRunningError, OperatorError

STOP_PATIENCE_S = 120.0
EXIT_NOT_RUNNING = 1


def _refuse_unreachable(_: click.Context, __: click.Parameter, folder: Path) -> Path:
    """Pass a folder that is there or could be made; what hides it raises OSError."""
    with suppress(FileNotFoundError):
        folder.stat()
    return folder


data_option = click.option(
    "--data",
    callback=_refuse_unreachable,
    type=click.Path(file_okay=False, path_type=Path),
    default=DEFAULT_FOLDER,
    envvar="ATOLL_DATA",
    show_default=True,
    show_envvar=True,
    help="Data folder.",
)
json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")


class SizeType(click.ParamType[int]):
    """A size in bytes, or in K, M, G or T, which are powers of 1,024."""

    name = "size"

    def convert(
        self, value: str | int, param: click.Parameter | None, ctx: click.Context | None
    ) -> int:
        """Return the bytes."""
        match = re.fullmatch(r"(\d{1,18})([KMGT]?)(I?B)?", str(value).upper())
        if not match:
            self.fail(f"{value!r} is not a size; use a value such as 512M, 10G or 1T", param, ctx)
        return int(match[1]) << 10 * ("", *"KMGT").index(match[2])


SIZE = SizeType()


def confirm() -> None:
    """Ask whether to continue; raises OperatorError unless the answer is yes."""
    try:
        is_confirmed = click.confirm("Continue?")
    except click.Abort:
        if sys.stdin.isatty():
            raise
        raise OperatorError("nothing was changed: there is no answer; add --yes") from None
    if not is_confirmed:
        raise OperatorError("nothing was changed")


@click.command()
@data_option
@click.option("--keep-guests", is_flag=True, help="Leave guests and their networks running.")
def down(data: Path, keep_guests: bool) -> None:
    """Finish active requests and stop the cloud. Succeeds if it is not running."""
    from contextlib import ExitStack

    from atoll.console import progress
    from atoll.registry import BEFORE_DOWN, LEFTOVERS, load
    from atoll.supervisor.lock import check_may_stop, stop_holder
    from atoll.world import real_world

    folder = DataFolder(data.absolute())
    check_may_stop(folder.lock)  # before any guest is shut down
    with ExitStack() as stack:
        bar = stack.enter_context(progress("Shutting down guests"))
        for path in () if keep_guests else BEFORE_DOWN:
            stack.enter_context(load(path)(folder.root, real_world()))
        bar.update("Finishing requests")
        stopped = stop_holder(folder.lock, STOP_PATIENCE_S)
    for path in () if keep_guests else LEFTOVERS:
        load(path)(folder.root, real_world())
    click.echo("stopped" if stopped else NotRunningError.describe(folder.root))


@click.command()
@data_option
def reload(data: Path) -> None:
    """Reload users, keys and rules, and reopen the log files. SIGHUP does the same."""
    from functools import partial

    from atoll.supervisor.answer import ask, ask_running
    from atoll.world import real_world

    folder = DataFolder(data.absolute())
    answer = ask_running(folder, partial(ask, real_world().network, folder.socket, "reload"))
    if answer["failures"]:
        raise OperatorError("; ".join(answer["failures"]))
    click.echo("reloaded")


@click.command()
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
@click.pass_context
def completion(context: click.Context, shell: str) -> None:
    """Print the script that completes commands and flags. To enable it:

    \b
    bash, in ~/.bashrc:  eval "$(atoll completion bash)"
    zsh, in ~/.zshrc:    eval "$(atoll completion zsh)"
    fish, once:          atoll completion fish > ~/.config/fish/completions/atoll.fish
    """  # noqa: D415 - the text goes on
    from click.shell_completion import shell_complete

    shell_complete(context.find_root().command, {}, "atoll", "_ATOLL_COMPLETE", f"{shell}_source")


@click.command()
def version() -> None:
    """Show the version."""
    click.echo(f"atoll {__version__}")
