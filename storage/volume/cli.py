"""``atoll volume``: disks for people with their own hypervisor."""

from __future__ import annotations

import json
import os
import signal
import sys
from contextlib import suppress
from dataclasses import asdict, astuple, replace
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote

import click

from atoll.commands import SIZE, data_option, json_option
from atoll.console import print_table, progress
from atoll.errors import OperatorError
from storage.volume import copying_cli
from storage.volume.cli_context import (
    Target,
    checked_pool,
    remote_options,
    run,
    show,
    show_volume,
    source_argument,
    split_source,
    target,
)
from storage.volume.errors import InUseError, MissingError
from storage.volume.model import (
    CINDER_POOL,
    DEFAULT_ATTACHMENT,
    DEFAULT_POOL,
    AttachmentInfo,
    ChangedRange,
    Limits,
    Mode,
    Rate,
    VolumeInfo,
)
from storage.volume.offsite.cli import offsite_group
from storage.volume.printing import (
    attach_lines,
    facts,
    overcommit_error,
    size_text,
    volume_lines,
)
from storage.volume.remote.cli import token_group

if TYPE_CHECKING:
    from storage.volume.client import VolumeClient

_NODE_COMMANDS = {"flatten", "offsite", "policy", "token", "top"} | {
    command.name for command in copying_cli.COMMANDS
}
_WITHOUT_POOL = {"backups", "forget", "offsite", "policy", "rehearse", "token", "top"}
_overcommit_option = click.option(
    "--overcommit", is_flag=True, help="Allow exceeding the free space."
)


_encrypted_option = click.option(
    "--encrypted/--no-encrypted",
    default=None,
    help="Encrypt what is written to it; by default as storage.volume_encryption says.",
)


@click.group("volume")
@click.option(
    "--pool",
    metavar="NAME",
    callback=checked_pool,
    help="Group of volumes; by default `default`, or the token's.",
)
@remote_options
@click.pass_context
def volume_group(
    context: click.Context,
    pool: str | None,
    endpoint: str | None,
    token_file: Path | None,
    ca_file: Path | None,
) -> None:
    """Manage disks for virtual machines, served over NBD to any hypervisor.

    The cloud must be running. A snapshot is named VOLUME@SNAPSHOT.
    """
    name, remote = context.invoked_subcommand, None
    if pool and name in _WITHOUT_POOL:
        hint = "; name the volume as POOL/NAME" if name == "offsite" else ""
        raise click.UsageError(f"--pool cannot precede {name}{hint}")
    if endpoint is not None:
        from atoll.world import real_world
        from storage.volume.remote.client import RemoteClient, read_token

        if name in _NODE_COMMANDS:
            raise click.UsageError(f"{name} runs only on a node, without --endpoint")
        world, token = real_world(), cache(partial(read_token, token_file))
        request_id = world.random.randbytes(16).hex()
        remote = RemoteClient(world, endpoint, token, ca_file, pool=pool, request_id=request_id)
    elif token_file or ca_file:
        raise click.UsageError("--token-file and --ca-file need --endpoint")
    context.obj = Target(pool or DEFAULT_POOL, remote)
    # As with Ctrl-C, a command that is ended takes back its scratch volume and its file.
    for number, handler in (
        (signal.SIGINT, signal.default_int_handler),
        (signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT)),
    ):
        context.call_on_close(partial(signal.signal, number, signal.signal(number, handler)))


for command in (offsite_group, token_group, *copying_cli.COMMANDS):
    volume_group.add_command(command)


@volume_group.command()
@data_option
@click.argument("name")
@click.option(
    "--size", "size_bytes", type=SIZE, required=True, metavar="SIZE", help="Size, such as 10G."
)
@_overcommit_option
@_encrypted_option
@json_option
def create(
    data: Path, name: str, size_bytes: int, overcommit: bool, encrypted: bool | None, as_json: bool
) -> None:
    """Create the volume NAME. Its space is reserved, unless --overcommit is given."""
    volume = run(
        data,
        lambda client: client.create(
            name, size_bytes, reserves=not overcommit, is_encrypted=encrypted
        ),
    )
    show_volume(volume, as_json)
    _check_reservation(data, name)


def _check_reservation(data: Path, name: str) -> None:
    """Extend a reservation at once, or warn. If this fails, the cloud does it within seconds."""
    with suppress(OperatorError):
        if run(data, lambda client: client.is_reserved(name)) is False:
            click.echo(f"warning: {name} is overcommitted; writes may find no space", err=True)


@volume_group.command("list")
@data_option
@json_option
def list_volumes(data: Path, as_json: bool) -> None:
    """List volumes and their snapshots, except those of Cinder and EC2."""
    _show_volumes(run(data, lambda client: client.volumes()), as_json)
    is_plain = not as_json and target() == Target()
    if is_plain and run(data, lambda client: client.volumes(), CINDER_POOL):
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
@json_option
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
        views = run(data, report)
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
@click.argument("size_bytes", type=SIZE, metavar="SIZE")
@_overcommit_option
@json_option
def resize(data: Path, name: str, size_bytes: int, overcommit: bool, as_json: bool) -> None:
    """Extend a volume. Guests see the new size when they reconnect."""

    async def work(client: VolumeClient) -> VolumeInfo:
        if not overcommit:
            added_bytes = size_bytes - (await client.get(name)).size_bytes
            room = await client.room()
            if added_bytes > (free_bytes := room.free_bytes + room.reserved_bytes):
                raise overcommit_error(added_bytes, free_bytes)
        return await client.resize(name, size_bytes)

    show_volume(run(data, work), as_json)
    _check_reservation(data, name)


@volume_group.command()
@data_option
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@click.argument("snapshot")
@json_option
def snapshot(data: Path, names: tuple[str, ...], snapshot: str, as_json: bool) -> None:
    """Create a snapshot of a volume, or of several at the same moment. They may be in use."""
    if len(names) == 1:
        show_volume(run(data, lambda client: client.snapshot(names[0], snapshot)), as_json)
    else:
        _show_volumes(run(data, lambda client: client.snapshot_together(names, snapshot)), as_json)
    for name in names:
        _check_reservation(data, name)


@volume_group.command()
@data_option
@click.argument("old", metavar="NAME@OLD")
@click.argument("new", metavar="NAME@NEW")
@json_option
def diff(data: Path, old: str, new: str, as_json: bool) -> None:
    """List the byte ranges that changed between two snapshots of a volume."""
    (name, base), (other, later) = split_source(old), split_source(new)
    if not base or not later or name != other:
        raise click.UsageError("name two snapshots of one volume, as in: disk@monday disk@tuesday")

    async def read(client: VolumeClient) -> list[ChangedRange]:
        ranges: list[ChangedRange] = []
        offset: int | None = 0
        while offset is not None:
            page = await client.diff(name, base, later, offset)
            for changed in page.ranges:
                changed.append_to(ranges)
            offset = page.next_offset
        return ranges

    ranges = run(data, read)
    rows = [(r.offset, r.size_bytes, "hole" if r.is_hole else "data") for r in ranges]
    lines = ["{:>16} {:>16}  {}".format(*row) for row in [("offset", "bytes", "type"), *rows]]
    show([asdict(changed) for changed in ranges], lines, as_json)


@volume_group.command()
@data_option
@source_argument
@click.argument("new")
@click.option("--encrypted", is_flag=True, help="Encrypt its writes even if the source is plain.")
@json_option
def clone(data: Path, source: str, new: str, encrypted: bool, as_json: bool) -> None:
    """Clone a volume or snapshot as NEW."""
    name, kept = split_source(source)
    show_volume(
        run(
            data, lambda client: client.clone(name, new, snapshot=kept, encrypts=encrypted or None)
        ),
        as_json,
    )
    _check_reservation(data, name)


@volume_group.command()
@data_option
@click.argument("source", metavar="NAME@SNAPSHOT")
@json_option
def revert(data: Path, source: str, as_json: bool) -> None:
    """Revert a volume to a snapshot. Later writes are lost."""
    name, kept = split_source(source)
    if kept is None:
        raise click.BadParameter("name a snapshot, as VOLUME@SNAPSHOT")
    show_volume(run(data, lambda client: client.revert(name, kept)), as_json)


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
@json_option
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
    kind["has_failover"] |= target().remote is not None
    named = attachment or ("read-only" if kind["is_read_only"] else DEFAULT_ATTACHMENT)

    async def work(client: VolumeClient) -> AttachmentInfo:
        fenced = (await client.get(name)).attachments if take_over and kind["has_failover"] else ()
        attached = await client.attach(name, named, mode, **kind)
        if all(old.export != attached.export for old in fenced):
            return attached
        await client.detach(name, named)  # repeating its name has kept the old client's export
        return await client.attach(name, named, mode, **kind)

    made = run(data, work)
    if target().remote:
        made = _with_saved_authority(made)
    shown = facts(run(data, lambda client: client.get(name)))
    show({**shown, "uri": made.uri}, attach_lines(name, made), as_json)


def _with_saved_authority(attachment: AttachmentInfo) -> AttachmentInfo:
    """Store the cluster's certificate for NBD clients on this machine, and name it in the URI."""
    from blake3 import blake3

    from atoll.world.real import RealDisk

    certificate = attachment.authority.encode()
    folder = Path(click.get_app_dir("atoll"), "authorities", blake3(certificate).hexdigest(8))
    folder.mkdir(parents=True, exist_ok=True)
    RealDisk().replace(folder / "ca-cert.pem", certificate)
    return replace(attachment, uri=f"{attachment.uri}?tls-certificates={quote(str(folder))}")


@volume_group.command()
@data_option
@click.argument("name")
@click.option("--as", "attachment", metavar="NAME", help="Only this attachment.")
@click.option(
    "--force", "is_forced", is_flag=True, help="Detach even if in use, or on another node."
)
@json_option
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

    show_volume(run(data, work), as_json)


@volume_group.command()
@data_option
@source_argument
@click.option("--with-snapshots", is_flag=True, help="Delete the volume's snapshots too.")
@json_option
def delete(data: Path, source: str, with_snapshots: bool, as_json: bool) -> None:
    """Delete a volume or snapshot. Clones are not affected."""
    name, kept = split_source(source)
    if not with_snapshots:
        run(data, lambda client: client.delete(name, kept))
    elif kept is None:
        run(data, lambda client: client.delete_with_snapshots(name))
    else:
        raise click.UsageError("--with-snapshots needs a volume, not a snapshot")
    show({"deleted": source}, [f"{source} is deleted"], as_json)


@volume_group.command()
@data_option
@click.argument("name")
@json_option
@progress("Flattening the volume")
def flatten(data: Path, name: str, as_json: bool) -> None:
    """Rewrite a volume sequentially, to defragment it and stop sharing blocks."""
    show_volume(run(data, lambda client: client.flatten(name)), as_json)


@volume_group.command()
@data_option
@click.argument("name")
@click.option("--iops", type=click.IntRange(0), default=0, help="Requests per second.")
@click.option("--bytes", "bytes_per_s", type=SIZE, default=0, help="Bytes per second, such as 50M.")
@click.option(
    "--burst",
    type=click.IntRange(1),
    default=1,
    help="Seconds of unused allowance to keep for bursts.",
)
@json_option
def limit(data: Path, name: str, iops: int, bytes_per_s: int, burst: int, as_json: bool) -> None:
    """Set a volume's I/O limits; without options, remove them."""
    requests, sizes = (Rate(one, one * burst) for one in (iops, bytes_per_s))
    limits = Limits(total_iops=requests, total_bytes=sizes)
    show_volume(run(data, lambda client: client.limit(name, limits)), as_json)


@volume_group.command()
@data_option
@click.argument("name")
@json_option
def usage(data: Path, name: str, as_json: bool) -> None:
    """Show the space that a volume and its snapshots use, and what deleting each would free."""
    found = run(data, lambda client: client.usage(name))
    named = {f"{name}@{kept}".removesuffix("@"): one for kept, one in found.items()}
    rows = [
        ("", "used", "unique", "open segments"),
        *((key, *astuple(one)) for key, one in named.items()),
    ]
    lines = ["{:32} {:>16} {:>16} {:>16}".format(*row) for row in rows]
    show({key: asdict(one) for key, one in named.items()}, lines, as_json)


@volume_group.command()
@data_option
@click.argument("size_bytes", type=SIZE, metavar="[SIZE]", required=False)
@json_option
def quota(data: Path, size_bytes: int | None, as_json: bool) -> None:
    """Show the capacity for volumes, or limit their total size; 0 removes the limit."""
    if size_bytes is not None:
        run(data, lambda client: client.set_quota(size_bytes))
    room = asdict(run(data, lambda client: client.room()))
    lines = [f"{key.removesuffix('_bytes'):12} {size_text(one):>10}" for key, one in room.items()]
    show(room, lines, as_json)


@volume_group.command()
@data_option
@click.argument("name", metavar="POLICY")
@json_option
def policy(data: Path, name: str, as_json: bool) -> None:
    """Move the closed segments of all volumes to a storage policy, online."""
    from storage.fleet.container_cli import carry_out
    from storage.model.reserved import SYSTEM_ACCOUNT, VOLUME_SEGMENTS
    from storage.node.running import run_on_cloud

    run(data, lambda client: client.room())  # which makes the container
    run_on_cloud(
        data, lambda running: carry_out(running, SYSTEM_ACCOUNT, VOLUME_SEGMENTS, name, as_json)
    )
    show({"policy": name}, [f"volumes have storage policy {name}"], as_json)


def _show_volumes(volumes: list[VolumeInfo], as_json: bool) -> None:
    lines = [line for volume in volumes for line in volume_lines(volume)]
    show([facts(volume) for volume in volumes], lines, as_json)
