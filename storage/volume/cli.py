"""``atoll volume``: disks for people with their own hypervisor."""

from __future__ import annotations

import json
import os
import re
import signal
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, astuple
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, TypeVar

import click

from atoll.commands import data_option
from atoll.console import print_table, progress
from atoll.errors import OperatorError
from storage.volume.errors import InUseError, MissingError
from storage.volume.model import (
    CINDER_POOL,
    DEFAULT_ATTACHMENT,
    DEFAULT_POOL,
    Limits,
    Mode,
    Rate,
    VolumeInfo,
)
from storage.volume.offsite.cli import offsite_group
from storage.volume.printing import (
    UNITS,
    attach_lines,
    backup_line,
    explained,
    facts,
    overcommit_error,
    size_text,
    volume_lines,
)

if TYPE_CHECKING:
    from storage.node.running import Running
    from storage.volume.client import VolumeClient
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
_source_argument = click.argument("source", metavar="NAME[@SNAPSHOT]")
_json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")
_overcommit_option = click.option(
    "--overcommit", is_flag=True, help="Allow exceeding the free space."
)


class SizeType(click.ParamType[int]):
    """A size in bytes, or in K, M, G or T, which are powers of 1,024."""

    name = "size"

    def convert(
        self, value: str | int, param: click.Parameter | None, ctx: click.Context | None
    ) -> int:
        """Return the bytes."""
        found = re.fullmatch(r"(\d{1,18})([KMGT]?)(I?B)?", str(value).upper())
        if not found:
            self.fail(f"{value!r} is not a size; use a value such as 512M, 10G or 1T", param, ctx)
        return int(found[1]) << UNITS[found[2]]


_SIZE = SizeType()


@click.group("volume")
@click.pass_context
def volume_group(context: click.Context) -> None:
    """Manage disks for virtual machines, served over NBD to any hypervisor.

    The cloud must be running. A snapshot is named VOLUME@SNAPSHOT.
    """
    # As with Ctrl-C, a command that is ended takes back its scratch volume and its file.
    for number, handler in (
        (signal.SIGINT, signal.default_int_handler),
        (signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT)),
    ):
        context.call_on_close(partial(signal.signal, number, signal.signal(number, handler)))


volume_group.add_command(offsite_group)


@volume_group.command()
@data_option
@click.argument("name")
@click.option(
    "--size", "size_bytes", type=_SIZE, required=True, metavar="SIZE", help="Size, such as 10G."
)
@_overcommit_option
@_json_option
def create(data: Path, name: str, size_bytes: int, overcommit: bool, as_json: bool) -> None:
    """Create the volume NAME. Its space is reserved, unless --overcommit is given."""
    volume = _do(data, lambda client: client.create(name, size_bytes, reserves=not overcommit))
    _show(volume, as_json)
    _check_reservation(data, name)


def _check_reservation(data: Path, name: str) -> None:
    """Extend a reservation at once, or warn. If this fails, the cloud does it within seconds."""
    with suppress(OperatorError):
        if _do(data, lambda client: client.is_reserved(name)) is False:
            click.echo(f"warning: {name} is overcommitted; writes may find no space", err=True)


@volume_group.command("list")
@data_option
@_json_option
def list_volumes(data: Path, as_json: bool) -> None:
    """List volumes and their snapshots, except those of Cinder and EC2."""
    found = _do(data, lambda client: client.volumes())
    lines = [line for one in found for line in volume_lines(one)]
    _print([facts(one) for one in found], lines, as_json)
    if not as_json and _do(data, lambda client: client.volumes(), CINDER_POOL):
        hint = "Cinder's volumes and servers' disks are not shown; see: openstack volume list"
        click.echo(f"# {hint}", err=True)


@volume_group.command()
@data_option
@click.option(
    "--interval",
    "interval_s",
    type=click.IntRange(1, 3600),
    default=2,
    show_default=True,
    metavar="SECONDS",
    help="Time that each report covers.",
)
@click.option(
    "--count",
    type=click.IntRange(min=1),
    metavar="N",
    help="Number of reports; by default one, but a table on a terminal refreshes until Ctrl-C.",
)
@_json_option
def top(data: Path, interval_s: int, count: int | None, as_json: bool) -> None:
    """Show the I/O rates, latency and cleaning debt of this node's volumes, the busiest first."""
    import trio

    from storage.volume.top import HEADER, Json, rates, table_row

    is_live = count is None and not as_json and sys.stdout.isatty()

    async def report(client: VolumeClient) -> list[Json]:
        before, start_s = await client.activity(), trio.current_time()
        await trio.sleep(interval_s)
        return rates(before, await client.activity(), trio.current_time() - start_s)

    for _ in range(sys.maxsize if is_live else count or 1):
        views = _do(data, report)
        if is_live:
            click.clear()
            views = views[: max(1, (os.get_terminal_size().lines or 24) - 2)]
        if as_json:
            click.echo(json.dumps(views))
        else:
            print_table(HEADER, map(table_row, views), right=HEADER[1:])


@volume_group.command()
@data_option
@click.argument("name")
@click.argument("size_bytes", type=_SIZE, metavar="SIZE")
@_overcommit_option
@_json_option
def resize(data: Path, name: str, size_bytes: int, overcommit: bool, as_json: bool) -> None:
    """Extend a volume. Guests see the new size when they reconnect."""

    async def work(client: VolumeClient) -> VolumeInfo:
        if not overcommit:
            added_bytes = size_bytes - (await client.get(name)).size_bytes
            room = await client.room()
            if added_bytes > (free_bytes := room.free_bytes + room.reserved_bytes):
                raise overcommit_error(added_bytes, free_bytes)
        return await client.resize(name, size_bytes)

    _show(_do(data, work), as_json)
    _check_reservation(data, name)


@volume_group.command()
@data_option
@click.argument("name")
@click.argument("snapshot")
@_json_option
def snapshot(data: Path, name: str, snapshot: str, as_json: bool) -> None:
    """Create a snapshot of a volume, which may be in use."""
    _show(_do(data, lambda client: client.snapshot(name, snapshot)), as_json)
    _check_reservation(data, name)


@volume_group.command()
@data_option
@_source_argument
@click.argument("new")
@_json_option
def clone(data: Path, source: str, new: str, as_json: bool) -> None:
    """Clone a volume or snapshot as NEW."""
    name, kept = _split(source)
    _show(_do(data, lambda client: client.clone(name, new, snapshot=kept)), as_json)
    _check_reservation(data, name)


@volume_group.command()
@data_option
@click.argument("source", metavar="NAME@SNAPSHOT")
@_json_option
def revert(data: Path, source: str, as_json: bool) -> None:
    """Revert a volume to a snapshot. Later writes are lost."""
    name, kept = _split(source)
    if kept is None:
        raise click.BadParameter("name a snapshot, as VOLUME@SNAPSHOT")
    _show(_do(data, lambda client: client.revert(name, kept)), as_json)


@volume_group.command()
@data_option
@click.argument("name")
@click.option(
    "--as", "attachment", metavar="NAME", help="Name of the attachment, if there are several."
)
@click.option(
    "--read-only",
    "is_read_only",
    is_flag=True,
    help="Attach read-only; other attachments may exist.",
)
@click.option("--beside", is_flag=True, help="Allow a second writer, for live migration.")
@click.option(
    "--take-over", is_flag=True, help="Detach other writers, even on an unreachable node."
)
@click.option("--tcp", "is_remote", is_flag=True, help="Serve other machines, over TLS.")
@click.option("--failover", "has_failover", is_flag=True, help="Like --tcp, but on every node.")
@_json_option
def attach(
    data: Path,
    name: str,
    attachment: str | None,
    beside: bool,
    take_over: bool,
    as_json: bool,
    **kind: bool,
) -> None:
    """Attach a volume on this node, and print how to connect to it.

    The attachment survives a restart of the cloud or the machine.
    """
    if beside and take_over:
        raise click.UsageError("--beside and --take-over are mutually exclusive")
    mode = Mode.BESIDE if beside else Mode.TAKE_OVER if take_over else Mode.ALONE
    named = attachment or ("read-only" if kind["is_read_only"] else DEFAULT_ATTACHMENT)
    if take_over and kind["has_failover"]:  # repeating the name would keep the old client's export
        _do(data, lambda client: client.detach(name, named))
    made = _do(data, lambda client: client.attach(name, named, mode, **kind))
    shown = facts(_do(data, lambda client: client.get(name)))
    _print({**shown, "uri": made.uri}, attach_lines(name, made), as_json)


@volume_group.command()
@data_option
@click.argument("name")
@click.option("--as", "attachment", metavar="NAME", help="Only this attachment.")
@click.option(
    "--force", "is_forced", is_flag=True, help="Detach even if in use, or on another node."
)
@_json_option
def detach(data: Path, name: str, attachment: str | None, is_forced: bool, as_json: bool) -> None:
    """Detach a volume."""

    async def work(client: VolumeClient) -> VolumeInfo:
        volume = await client.get(name)
        ending = [one for one in volume.attachments if attachment in (None, one.name)]
        if attachment and not ending:
            raise MissingError(f"{name} is not attached as {attachment!r}")
        for one in () if is_forced else ending:
            if one.clients:
                raise InUseError(f"{name} is in use by {one.clients} connections; stop them first")
            if not one.uri:
                raise InUseError(f"{name} is attached on node {one.node}; go there, or use --force")
        for one in sorted(ending, key=lambda one: (one.is_read_only, bool(one.uri))):
            volume = await client.detach(name, one.name)
        return volume

    _show(_do(data, work), as_json)


@volume_group.command()
@data_option
@_source_argument
@click.option("--with-snapshots", is_flag=True, help="Delete the volume's snapshots too.")
@_json_option
def delete(data: Path, source: str, with_snapshots: bool, as_json: bool) -> None:
    """Delete a volume or snapshot. Clones are not affected."""
    name, kept = _split(source)
    if not with_snapshots:
        _do(data, lambda client: client.delete(name, kept))
    elif kept is None:
        _do(data, lambda client: client.delete_with_snapshots(name))
    else:
        raise click.UsageError("--with-snapshots needs a volume, not a snapshot")
    _print({"deleted": source}, [f"{source} is deleted"], as_json)


@volume_group.command()
@data_option
@click.argument("name")
@_json_option
@progress("Flattening the volume")
def flatten(data: Path, name: str, as_json: bool) -> None:
    """Rewrite a volume sequentially, to defragment it and stop sharing blocks."""
    _show(_do(data, lambda client: client.flatten(name)), as_json)


@volume_group.command()
@data_option
@click.argument("name")
@click.option("--iops", type=click.IntRange(0), default=0, help="Requests per second.")
@click.option(
    "--bytes", "bytes_per_s", type=_SIZE, default=0, help="Bytes per second, such as 50M."
)
@click.option(
    "--burst",
    type=click.IntRange(1),
    default=1,
    help="Seconds of unused allowance to keep for bursts.",
)
@_json_option
def limit(data: Path, name: str, iops: int, bytes_per_s: int, burst: int, as_json: bool) -> None:
    """Set a volume's I/O limits; without options, remove them."""
    requests, sizes = (Rate(one, one * burst) for one in (iops, bytes_per_s))
    limits = Limits(total_iops=requests, total_bytes=sizes)
    _show(_do(data, lambda client: client.limit(name, limits)), as_json)


@volume_group.command()
@data_option
@click.argument("name")
@_json_option
def usage(data: Path, name: str, as_json: bool) -> None:
    """Show the space that a volume and its snapshots use, and what deleting each would free."""
    found = _do(data, lambda client: client.usage(name))
    named = {f"{name}@{kept}".removesuffix("@"): one for kept, one in found.items()}
    rows = [
        ("", "used", "unique", "open segments"),
        *((key, *astuple(one)) for key, one in named.items()),
    ]
    lines = ["{:32} {:>16} {:>16} {:>16}".format(*row) for row in rows]
    _print({key: asdict(one) for key, one in named.items()}, lines, as_json)


@volume_group.command()
@data_option
@click.argument("size_bytes", type=_SIZE, metavar="[SIZE]", required=False)
@_json_option
def quota(data: Path, size_bytes: int | None, as_json: bool) -> None:
    """Show the capacity for volumes, or limit their total size; 0 removes the limit."""
    if size_bytes is not None:
        _do(data, lambda client: client.set_quota(size_bytes))
    room = asdict(_do(data, lambda client: client.room()))
    lines = [f"{key.removesuffix('_bytes'):12} {size_text(one):>10}" for key, one in room.items()]
    _print(room, lines, as_json)


@volume_group.command()
@data_option
@click.argument("name", metavar="POLICY")
@_json_option
def policy(data: Path, name: str, as_json: bool) -> None:
    """Move the closed segments of all volumes to a storage policy, online."""
    from storage.fleet.container_cli import carry_out
    from storage.model.reserved import SYSTEM_ACCOUNT, VOLUME_SEGMENTS
    from storage.node.running import run_on_cloud

    _do(data, lambda client: client.room())  # which makes the container
    run_on_cloud(
        data, lambda running: carry_out(running, SYSTEM_ACCOUNT, VOLUME_SEGMENTS, name, as_json)
    )
    _print({"policy": name}, [f"volumes have storage policy {name}"], as_json)


@volume_group.command()
@data_option
@_source_argument
@click.argument("backup")
@click.option(
    "--full", "is_full", is_flag=True, help="Store all chunks, even those that other backups have."
)
@_json_option
@progress("Backing up the volume")
def backup(data: Path, source: str, backup: str, is_full: bool, as_json: bool) -> None:
    """Back up a volume to the object store. Backups share identical chunks."""
    new_bytes = _archive(data, lambda it: it.make(*_split(source), backup, is_full=is_full))
    told = {"name": backup, "new_bytes": new_bytes}
    _print(told, [f"{backup} is stored; {new_bytes} bytes were new"], as_json)


@volume_group.command()
@data_option
@_json_option
def backups(data: Path, as_json: bool) -> None:
    """List backups, with the time of their last trial restore."""
    found = _archive(data, lambda it: it.backups.proofs()).items()
    told = [{"name": name, "rehearsed_s": at_s} for name, at_s in found]
    _print(told, [backup_line(*one) for one in found], as_json)


@volume_group.command()
@data_option
@click.argument("backup")
@click.argument("new")
@click.option("--partial", "is_partial", is_flag=True, help="Leave zeroes for bad chunks.")
@_json_option
@progress("Restoring the volume")
def restore(data: Path, backup: str, new: str, is_partial: bool, as_json: bool) -> None:
    """Restore a backup from any node as the volume NEW.

    With --partial, missing or damaged chunks are listed, and the exit code is 1 if there are any.
    """
    gaps = _archive(data, lambda it: it.restore(backup, new, is_partial=is_partial))
    volume = _do(data, lambda client: client.get(new))
    missing = {"missing": [one._asdict() for one in gaps]} if is_partial else {}
    lines = [
        f"missing: {one.size_bytes} bytes at offset {one.offset}; {one.reason}" for one in gaps
    ]
    _print(facts(volume) | missing, volume_lines(volume) + lines, as_json)
    if gaps:
        sys.exit(EXIT_INCOMPLETE)


@volume_group.command()
@data_option
@click.argument("backup")
@_json_option
@progress("Rehearsing the backup")
def rehearse(data: Path, backup: str, as_json: bool) -> None:
    """Verify a backup by restoring it to a temporary volume."""
    _archive(data, lambda it: it.rehearse(backup))
    _print({"rehearsed": backup}, [f"{backup} can be restored"], as_json)


@volume_group.command()
@data_option
@click.argument("backup")
@_json_option
def forget(data: Path, backup: str, as_json: bool) -> None:
    """Delete a backup. Other backups are not affected."""

    async def work(archive: Archive) -> None:
        if not await archive.backups.exists(backup):
            raise MissingError(f"there is no backup {backup!r}")
        await archive.backups.remove(backup)

    _archive(data, work)
    _print({"forgotten": backup}, [], as_json)


@volume_group.command("import")
@data_option
@click.argument("name")
@click.argument("file", type=click.File("rb"))
@_format_option
@_json_option
@progress("Importing the image")
def import_(data: Path, name: str, file: BinaryIO, format_: str | None, as_json: bool) -> None:
    """Create the volume NAME from a raw or qcow2 image. Use - as FILE for standard input."""
    _do(data, lambda _: _images(data).load(name, file, format_))
    _show(_do(data, lambda client: client.get(name)), as_json)


@volume_group.command()
@data_option
@_source_argument
@click.argument("file", type=click.Path(allow_dash=True, path_type=Path))
@_format_option
@_json_option
@progress("Exporting the volume")
def export(data: Path, source: str, file: Path, format_: str | None, as_json: bool) -> None:
    """Export a volume, which may be in use, to a new FILE. Use - for standard output."""
    chosen = format_ or ("qcow2" if file.suffix.lower() == ".qcow2" else "raw")

    def save(target: BinaryIO) -> None:
        _do(data, lambda _: _images(data).save(*_split(source), target, chosen))

    if str(file) == "-":
        save(sys.stdout.buffer)
        return
    with _creating(file) as target:
        save(target)
    _print({"file": str(file), "format": chosen}, [f"{source} is in {file}"], as_json)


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

    return Images(real_world(), find_node(data).root)


def _split(source: str) -> tuple[str, str | None]:
    name, mark, kept = source.partition("@")
    return name, kept if mark else None


def _do(data: Path, work: Callable[[VolumeClient], Awaitable[T]], pool: str = DEFAULT_POOL) -> T:
    """Do something with the volumes of a cloud.

    Raises:
        OperatorError: no cloud runs, or it cannot be done.
    """
    import trio

    from atoll.world import real_world
    from storage.node.running import find_node
    from storage.volume.client import VolumeClient

    client = VolumeClient(real_world().network, find_node(data).root, pool)
    return trio.run(explained, work(client))


def _archive(data: Path, work: Callable[[Archive], Awaitable[T]]) -> T:
    """Do something with their backups; raises as `_do`."""
    from storage.node.running import run_on_cloud
    from storage.volume.copying import Archive

    async def on_node(running: Running) -> T:
        return await explained(work(Archive(running.world, running.data, running.node.store)))

    return run_on_cloud(data, on_node)


def _show(volume: VolumeInfo, as_json: bool) -> None:
    _print(facts(volume), volume_lines(volume), as_json)


def _print(told: object, lines: list[str], as_json: bool) -> None:
    for line in [json.dumps(told, indent=2)] if as_json else lines:
        click.echo(line)
