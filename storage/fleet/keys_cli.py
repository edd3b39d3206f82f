"""``atoll cluster backup-keys`` and ``restore-keys``."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from atoll.commands import data_option
from atoll.errors import OperatorError

PASSPHRASE_BYTES_MAX = 4096
_file_argument = click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
_passphrase_option = click.option(
    "--passphrase-file",
    type=click.Path(dir_okay=False, path_type=Path),
    metavar="PATH",
    help="Read the passphrase from the first line of this file instead of prompting.",
)


@click.command("backup-keys")
@data_option
@_file_argument
@_passphrase_option
def backup_keys(data: Path, file: Path, passphrase_file: Path | None) -> None:
    """Write the cluster's secrets, users and rings to FILE, encrypted with a passphrase.

    The devices cannot be read without them. Keep FILE on another machine.
    """
    from atoll.world import real_world
    from storage.fleet.key_backup import back_up

    passphrase = _read_passphrase(passphrase_file, confirms=True)
    back_up(real_world(), data.absolute(), file.absolute(), passphrase)
    click.echo(f"wrote {file}; keep it and its passphrase on another machine")


@click.command("restore-keys")
@data_option
@_file_argument
@_passphrase_option
def restore_keys(data: Path, file: Path, passphrase_file: Path | None) -> None:
    """Restore missing secrets, users and rings of a stopped node from FILE.

    Existing files are never replaced.
    """
    from atoll.world import real_world
    from storage.fleet.key_backup import restore
    from storage.node.stopped import keep_stopped

    world = real_world()
    with keep_stopped(world.disk, data.absolute()):
        passphrase = _read_passphrase(passphrase_file, confirms=False)
        written = restore(world, data.absolute(), file.absolute(), passphrase)
    click.echo("\n".join(f"restored {path}" for path in written) or "nothing is missing")


def _read_passphrase(path: Path | None, *, confirms: bool) -> str:
    if path is None:
        if not sys.stdin.isatty():
            raise OperatorError("there is no terminal to prompt on; pass --passphrase-file")
        return str(click.prompt("Passphrase", hide_input=True, confirmation_prompt=confirms))
    from atoll.text_files import decode_text

    with path.open("rb") as file:
        data = file.read(PASSPHRASE_BYTES_MAX + 1)
    if len(data) > PASSPHRASE_BYTES_MAX:
        raise OperatorError(f"{path}: a passphrase file has at most {PASSPHRASE_BYTES_MAX} bytes")
    try:
        passphrase = decode_text(data).partition("\n")[0]
    except ValueError as error:
        raise OperatorError(f"{path}: {error}") from error
    if not passphrase:
        raise OperatorError(f"{path}: the first line is empty; it must hold the passphrase")
    return passphrase
