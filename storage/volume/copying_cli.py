"""The subcommands of `atoll volume` that copy data: backups, import and export."""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, TypeVar

import click

from atoll.commands import data_option, json_option
from atoll.console import progress
from atoll.errors import OperatorError
from storage.volume.cli_context import run, show, show_volume, source_argument, split_source
from storage.volume.cli_context import target as command_target
from storage.volume.errors import MissingError
from storage.volume.printing import (
    backup_line,
    explained,
    facts,
    volume_lines,
)

if TYPE_CHECKING:
    from storage.node.running import Running
    from storage.volume.copying import Archive
    from storage.volume.images import Images

EXIT_INCOMPLETE = 1
T = TypeVar("T")
_format_option = click.option(
    "--format",
    "format_",
    type=click.Choice(["raw", "qcow2"]),
    help="Image format; by default inferred from the file.",
)


@click.command()
@data_option
@source_argument
@click.argument("backup")
@click.option(
    "--full", "is_full", is_flag=True, help="Store all chunks, even those that other backups have."
)
@json_option
@progress("Backing up the volume")
def backup(data: Path, source: str, backup: str, is_full: bool, as_json: bool) -> None:
    """Back up a volume to the object store. Backups share identical chunks."""
    new_bytes = _archive(data, lambda it: it.make(*split_source(source), backup, is_full=is_full))
    result = {"name": backup, "new_bytes": new_bytes}
    show(result, [f"{backup} is stored; {new_bytes} bytes were new"], as_json)


@click.command()
@data_option
@json_option
def backups(data: Path, as_json: bool) -> None:
    """List backups, with the time of their last trial restore."""
    found = _archive(data, lambda it: it.backups.proofs()).items()
    result = [{"name": name, "rehearsed_s": at_s} for name, at_s in found]
    show(result, [backup_line(*one) for one in found], as_json)


@click.command()
@data_option
@click.argument("backup")
@click.argument("new")
@click.option("--partial", "is_partial", is_flag=True, help="Leave zeroes for bad chunks.")
@json_option
@progress("Restoring the volume")
def restore(data: Path, backup: str, new: str, is_partial: bool, as_json: bool) -> None:
    """Restore a backup from any node as the volume NEW.

    With --partial, missing or damaged chunks are listed, and the exit code is 1 if there are any.
    """
    gaps = _archive(data, lambda it: it.restore(backup, new, is_partial=is_partial))
    volume = run(data, lambda client: client.get(new))
    missing = {"missing": [one._asdict() for one in gaps]} if is_partial else {}
    lines = [
        f"missing: {one.size_bytes} bytes at offset {one.offset}; {one.reason}" for one in gaps
    ]
    show(facts(volume) | missing, volume_lines(volume) + lines, as_json)
    if gaps:
        sys.exit(EXIT_INCOMPLETE)


@click.command()
@data_option
@click.argument("backup")
@json_option
@progress("Rehearsing the backup")
def rehearse(data: Path, backup: str, as_json: bool) -> None:
    """Verify a backup by restoring it to a temporary volume."""
    _archive(data, lambda it: it.rehearse(backup))
    show({"rehearsed": backup}, [f"{backup} can be restored"], as_json)


@click.command()
@data_option
@click.argument("backup")
@json_option
def forget(data: Path, backup: str, as_json: bool) -> None:
    """Delete a backup. Other backups are not affected."""

    async def work(archive: Archive) -> None:
        if not await archive.backups.exists(backup):
            raise MissingError(f"there is no backup {backup!r}")
        await archive.backups.remove(backup)

    _archive(data, work)
    show({"forgotten": backup}, [], as_json)


@click.command("import")
@data_option
@click.argument("name")
@click.argument("file", type=click.File("rb"))
@_format_option
@click.option("--encrypted", is_flag=True, help="Encrypt the volume.")
@json_option
@progress("Importing the image")
def import_(
    data: Path, name: str, file: BinaryIO, format_: str | None, encrypted: bool, as_json: bool
) -> None:
    """Create the volume NAME from a raw or qcow2 image. Use - as FILE for standard input."""
    run(data, lambda _: _images(data).load(name, file, format_, encrypts=encrypted))
    show_volume(run(data, lambda client: client.get(name)), as_json)


@click.command()
@data_option
@source_argument
@click.argument("file", type=click.Path(allow_dash=True, path_type=Path))
@_format_option
@json_option
@progress("Exporting the volume")
def export(data: Path, source: str, file: Path, format_: str | None, as_json: bool) -> None:
    """Export a volume, which may be in use, to a new FILE. Use - for standard output."""
    chosen = format_ or ("qcow2" if file.suffix.lower() == ".qcow2" else "raw")

    def save(target: BinaryIO) -> None:
        run(data, lambda _: _images(data).save(*split_source(source), target, chosen))

    if str(file) == "-":
        save(sys.stdout.buffer)
        return
    with _creating(file) as target:
        save(target)
    show({"file": str(file), "format": chosen}, [f"{source} is in {file}"], as_json)


@contextmanager
def _creating(file: Path) -> Iterator[BinaryIO]:
    """Yield FILE.part, which becomes a new file once it is whole."""

    def check_new() -> None:
        if os.path.lexists(file):
            raise OperatorError(f"{file}: File exists")

    check_new()
    part = Path(f"{file}.part")
    try:
        with part.open("xb") as target, ExitStack() as undo:
            undo.callback(part.unlink)
            yield target
            check_new()
            part.rename(file)
            undo.pop_all()
    except OSError as error:
        raise OperatorError(f"{part}: {error.strerror}") from error


def _images(data: Path) -> Images:
    from atoll.world import real_world
    from storage.node.running import find_node
    from storage.volume.images import Images

    return Images(real_world(), find_node(data).root, command_target().pool)


def _archive(data: Path, work: Callable[[Archive], Awaitable[T]]) -> T:
    """Do something with their backups; raises as `run`."""
    from storage.node.running import run_on_cloud
    from storage.volume.copying import Archive

    async def on_node(running: Running) -> T:
        archive = Archive(running.world, running.data, running.node.store, command_target().pool)
        return await explained(work(archive))

    return run_on_cloud(data, on_node)


COMMANDS = (backup, backups, restore, rehearse, forget, import_, export)
