"""``atoll launch`` and the other commands for servers: thin wrappers over the public APIs.

The cloud and the user are those of the OS_* variables, or else of the data folder.
"""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NoReturn

import click
import trio

from atoll.client.launch import Resource
from atoll.client.local import cloud_variables
from atoll.commands import data_option, json_option
from atoll.console import print_json, print_table, printable, progress
from atoll.errors import OperatorError
from atoll.together import together
from atoll.up.shell import Shell
from atoll.world import real_world
from compute.cli.servers.boot import wait_for_first_boot
from compute.cli.servers.cloud import Cloud, address_of
from compute.cli.servers.inputs import parse_disk_gib, parse_ports, read_user_data
from compute.cli.servers.keys import read_key
from compute.cli.servers.launch import IMAGE, Launch, LaunchOptions, describe_flavor
from compute.cli.servers.login import check_ssh, ssh_command
from compute.cli.servers.power import switch
from compute.cli.servers.removal import remove_server
from compute.cli.servers.terminal import attach
from compute.preflight import check_setup

EXIT_SOME_FAILED = 1
_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_key_option = click.option(
    "--key", type=_FILE, help="An SSH key file; by default the cloud's own, or one in ~/.ssh."
)


@click.command("launch")
@data_option
@click.argument("image")
@click.argument("name")
@click.option(
    "--size",
    default="",
    metavar="FLAVOR",
    help="The flavor; by default the smallest with 2 GiB of memory.",
)
@click.option("--disk", metavar="GIB", help="The size of the root disk; by default the flavor's.")
@click.option("--user-data", type=_FILE, help="A script or cloud-config for the first boot.")
@click.option(
    "--open",
    "ports",
    multiple=True,
    metavar="PORTS",
    help="Open ports to everybody: 80, 8000-8010, 53/udp. Repeatable.",
)
@_key_option
@click.option("--ssh", "logs_in", is_flag=True, help="Log in once the server has booted.")
@click.option(
    "--timeout",
    "timeout_s",
    type=click.IntRange(0),
    default=900,
    show_default=True,
    metavar="SECONDS",
    help="How long to wait for the first boot; 0 to not wait.",
)
def launch_command(
    data: Path,
    image: str,
    name: str,
    size: str,
    disk: str | None,
    user_data: Path | None,
    ports: tuple[str, ...],
    key: Path | None,
    logs_in: bool,
    timeout_s: int,
) -> None:
    """Create the server NAME, wait for its first boot, and print how to log in.

    IMAGE is a distribution such as debian-13 (see `atoll image catalog`), an image's name or id, or
    a file. An ISO file boots as a CD, with a blank disk.
    """
    if not name.strip() or name != name.strip() or not name.isprintable() or "@" in name:
        raise OperatorError(f"{name!r}: a name must be printable, without @ or surrounding spaces")
    if logs_in and not timeout_s:
        raise OperatorError("--ssh has to wait for the first boot; do not give --timeout 0")
    if logs_in:
        check_ssh()
    options = LaunchOptions(
        data=data,
        source=image,
        name=name,
        size=size,
        disk_gib=0 if disk is None else parse_disk_gib(disk),
        user_data=read_user_data(user_data, _notify) if user_data else b"",
        ports=[port for text in ports for port in parse_ports(text)],
        key=read_key(key) if key else None,
        needs_login=logs_in,
    )
    is_local = re.search(
        r"//(localhost|127\.|\[::1])", os.environ.get("OS_AUTH_URL", "//localhost")
    )
    if is_local and (problem := check_setup()):
        _notify(problem)  # only a hint, because another node may run the server
    cloud = _connect(data)
    server = trio.run(_launch, cloud, options, timeout_s)
    if logs_in:
        _exec(trio.run(lambda: ssh_command(cloud, server, data, _notify, key=options.key)))


async def _launch(cloud: Cloud, options: LaunchOptions, timeout_s: int) -> Resource:
    shell, name = Shell.of(options.data.absolute()), options.name

    def line(command: str, *flags: str) -> str:
        words = shlex.join([*flags, *(["--"] if name.startswith("-") else []), name])
        return f"{shell.atoll} {command}{shell.data} {words}"

    launch = Launch(cloud, options, _notify)
    try:
        server = await launch.create()
    except BaseException:
        if launch.kept:
            _notify(f"Kept: {', '.join(launch.kept)}.")
        raise
    waits = timeout_s and not launch.is_iso
    try:
        if waits:
            with progress(f"Booting {name}") as bar:
                server = await wait_for_first_boot(cloud, server, timeout_s, bar, _notify)
    except BaseException as error:
        kept = ", ".join([f"server {name} at {address_of(server)}", *launch.kept])
        _notify(f"Kept: {kept}.")
        _notify(f"Read its log with: {line('console', '--log')}")
        _notify(f"Delete it with: {line('rm')}")
        if isinstance(error, OperatorError):
            raise OperatorError(printable(str(error))) from error  # the guest wrote a part of it
        raise
    flavor = server["flavor"]
    disk = f", {gib} GiB disk" if (gib := options.disk_gib or flavor["disk"]) else ""
    size = f"{flavor['original_name']}: {describe_flavor(flavor)}{disk}"
    click.echo(
        printable(f"{name} is {'ready' if waits else 'booting'} at {address_of(server)} ({size})")
    )
    key = ("--key", str(options.key.path)) if options.key else ()
    lines = {
        "Open": ", ".join(map(str, options.ports)),
        "Screen": line("console", "--screen") if launch.is_iso else "",
        "Log in": "" if launch.is_iso else line("ssh", *key),
        "Console": line("console"),
        "Delete": line("rm"),
    }
    for label, text in lines.items():
        if text:
            click.echo(f"{label:10} {text}")
    return server


class _SshCommand(click.Command):
    """Like ssh, takes options before and after the server, but none from the remote command."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        with_value = {flag for param in self.params for flag in param.opts if flag[0] == "-"}
        positions = [
            index
            for index, word in enumerate(args)
            if not word.startswith("-") and not (index and args[index - 1] in with_value)
        ]
        if len(positions) > 1 and "--" not in args[: positions[1]]:
            args = [*args[: positions[1]], "--", *args[positions[1] :]]
        return super().parse_args(ctx, args)


@click.command("ssh", cls=_SshCommand)
@data_option
@_key_option
@click.argument("server", metavar="[USER@]SERVER")
@click.argument("command", nargs=-1)
def ssh_to_server(data: Path, key: Path | None, server: str, command: tuple[str, ...]) -> None:
    """Log in to a server, or run COMMAND in it and exit with its status.

    The host key is checked against the one that cloud-init printed on the console.
    """
    check_ssh()
    user, _, name = server.rpartition("@")
    cloud, identity = _connect(data), read_key(key) if key else None

    async def prepare() -> list[str]:
        target = await cloud.find_server(name)
        return await ssh_command(cloud, target, data, _notify, user=user, key=identity)

    _exec([*trio.run(prepare), *command])


@click.command("console")
@data_option
@click.argument("server")
@click.option("--log", "wants_log", is_flag=True, help="Print the console's log instead.")
@click.option("--screen", is_flag=True, help="Print a link to the graphical screen instead.")
def console_command(data: Path, server: str, wants_log: bool, screen: bool) -> None:
    """Connect to the serial console of SERVER. Ctrl-] disconnects."""
    if wants_log and screen:
        raise OperatorError("give either --log or --screen")
    cloud = _connect(data)
    target = trio.run(cloud.find_server, server)
    if wants_log:
        click.echo(trio.run(cloud.console_log, target).removesuffix("\n"))
    elif screen:
        click.echo(trio.run(cloud.console_url, target, "vnc"))
    else:
        trio.run(_attach_console, cloud, target)


async def _attach_console(cloud: Cloud, server: Resource) -> None:
    from compute.console.websocket import open_websocket  # only this command needs it

    url = await cloud.console_url(server, "serial")
    try:
        async with (
            open_websocket(cloud.world.network, url, cloud.session.tls) as socket,
            together() as nursery,
        ):
            _notify(
                f"Connected to {server['name']}. Press Enter for a prompt, and Ctrl-] to leave."
            )
            nursery.start_soon(socket.keep_alive)
            has_left = await attach(socket, sys.stdin.fileno(), sys.stdout.buffer)
            nursery.cancel_scope.cancel()
    except OSError as error:
        raise OperatorError(f"the connection to the console failed: {error}") from error
    click.echo(err=True)
    if not has_left:
        raise OperatorError(socket.peer_reason or "the console was closed by the server")


@click.command("ls")
@data_option
@json_option
def list_command(data: Path, as_json: bool) -> None:
    """List the project's servers."""
    cloud = _connect(data)
    servers = sorted(trio.run(cloud.servers), key=lambda server: str(server["name"]))
    images = {image["id"]: image["name"] for image in trio.run(cloud.images)}
    views = [
        {
            "name": server["name"],
            "status": server["status"],
            "boot": (server["atoll:first_boot"] or {}).get("state"),
            "address": address_of(server) or None,
            "size": server["flavor"]["original_name"],
            "image": images.get((server["image"] or {}).get("id")) or server["metadata"].get(IMAGE),
            "id": server["id"],
        }
        for server in servers
    ]
    if as_json:
        print_json(views)
        return
    columns = ("name", "status", "boot", "address", "size", "image")
    print_table(
        [name.upper() for name in columns], [[view[name] for name in columns] for view in views]
    )


@click.command("rm")
@data_option
@click.argument("servers", nargs=-1, required=True)
def remove_command(data: Path, servers: tuple[str, ...]) -> None:
    """Delete SERVERS with their root disks, and the addresses, groups and keys that launch created.

    Images, and volumes that were attached later, are kept.
    """

    def remove(cloud: Cloud, server: Resource, name: str) -> None:
        with progress(f"Deleting {name}"):
            kept = trio.run(remove_server, cloud, server)
        click.echo(f"deleted {name}")
        if kept:
            _notify(f"Kept, because it is still in use: {', '.join(kept)}.")

    _for_each(data, servers, remove)


def _power_command(verb: str, done: str, for_cloud: str, description: str) -> click.Command:
    def perform(cloud: Cloud, server: Resource, name: str) -> None:
        with progress(f"Waiting for {name} to {verb}"):
            trio.run(switch, cloud, server, verb)
        click.echo(f"{done} {name}")

    @click.command(verb, help=description)
    @data_option
    @click.argument("servers", nargs=-1, metavar="SERVERS...")
    def command(data: Path, servers: tuple[str, ...]) -> None:
        if not servers:
            raise click.UsageError(
                f"Name the servers. Did you mean {for_cloud}, for the whole cloud?"
            )
        _for_each(data, servers, perform)

    return command


stop_command = _power_command(
    "stop", "stopped", "'down'", "Shut SERVERS down. They keep their disks and addresses."
)
start_command = _power_command("start", "started", "'up'", "Start SERVERS that are stopped.")
restart_command = _power_command(
    "restart", "restarted", "'down' and 'up'", "Reboot SERVERS, and start those that are stopped."
)


def _for_each(
    data: Path, names: Sequence[str], perform: Callable[[Cloud, Resource, str], None]
) -> None:
    """Act on each named server, and exit with 1 at the end if that failed for any."""
    cloud, has_failed = _connect(data), False
    targets = [trio.run(cloud.find_server, name) for name in names]  # a typo changes nothing
    for server in {server["id"]: server for server in targets}.values():
        name = printable(server["name"])
        try:
            perform(cloud, server, name)
        except OperatorError as error:
            click.echo(f"atoll: {name}: {error}", err=True)
            has_failed = True
    if has_failed:
        raise SystemExit(EXIT_SOME_FAILED)


def _connect(data: Path) -> Cloud:
    cloud = Cloud(real_world(), cloud_variables(data))
    trio.run(cloud.glance.log_in)
    return cloud


def _notify(remark: str) -> None:
    click.echo(f"# {printable(remark)}", err=True)


def _exec(command: Sequence[str]) -> NoReturn:
    sys.stdout.flush()
    os.execvp(command[0], list(command))  # noqa: S606 - no shell is wanted
