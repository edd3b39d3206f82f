"""The ground floor's commands: up, down, version."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import click

from atoll import __version__
from atoll.errors import ConfigError, OperatorError, explain

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` answers at once
    from atoll.config import Config
    from atoll.data_folder import DataFolder
    from atoll.supervisor.answer import Answer

STOP_PATIENCE_S = 120.0
EXIT_NOT_RUNNING = 1
EXIT_NOT_UP = 1
EXIT_REFUSED = 2


def _refuse_unreachable(_: click.Context, __: click.Parameter, folder: Path) -> Path:
    """Pass a folder that is there or could be made; what hides it raises OSError."""
    with suppress(FileNotFoundError):
        folder.stat()
    return folder


data_option = click.option(
    "--data",
    callback=_refuse_unreachable,
    type=click.Path(file_okay=False, path_type=Path),
    default=Path("atoll-data"),
    envvar="ATOLL_DATA",
    show_default=True,
    show_envvar=True,
    help="Data folder.",
)


@click.command()
@data_option
@click.option("--listen", metavar="HOST:PORT", help="Address of the front doors.")
@click.option("--nodes", type=int, metavar="N", help="Nodes on this machine, for development.")
@click.option("--devices", type=int, metavar="N", help="Devices below the data folder.")
@click.option(
    "--device-class",
    "device_classes",
    multiple=True,
    metavar="ssd|hdd",
    help="Class of a new folder's devices; once for all, or once for each. Detected by default.",
)
@click.option("--replicas", type=float, metavar="N", help="Copies of each object.")
@click.option(
    "--policy",
    "policies",
    multiple=True,
    metavar="[NAME=]SHAPE",
    help='Storage policy of a new folder: "3" copies, or "ec:4+2"; may be repeated.',
)
@click.option(
    "--services", metavar="NAME,…", help='Services beside the store; "storage" is the store alone.'
)
@click.option("--workers", type=int, metavar="N", help="Worker processes; 0 is one per core.")
@click.option(
    "--config",
    "config_path",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Configuration file; by default DIR/atoll.toml, if it exists.",
)
@click.option(
    "--set",
    "assignments",
    multiple=True,
    metavar="SECTION.SETTING=VALUE",
    help="Change any setting of docs/reference/config.md.",
)
@click.option("--detach", "detached", is_flag=True, help="Return when the cloud is up.")
@click.option("--registry", default="atoll.registry", hidden=True)
def up(
    data: Path,
    listen: str | None,
    nodes: int | None,
    devices: int | None,
    device_classes: tuple[str, ...],
    replicas: float | None,
    policies: Sequence[str],
    services: str | None,
    workers: int | None,
    config_path: Path | None,
    assignments: Sequence[str],
    detached: bool,
    registry: str,
) -> None:
    """Start a cloud and supervise it. A new data folder is created first."""
    from atoll.config import load_config
    from atoll.data_folder import DataFolder
    from atoll.registry import load_registry
    from atoll.supervisor.nodes import resolve_nodes

    folder = DataFolder(data.absolute())
    if config_path is None and folder.config_file.exists():
        config_path = folder.config_file
    given = {
        "--listen": ("server.listen", listen),
        "--nodes": ("server.nodes", nodes),
        "--workers": ("server.workers", workers),
        "--devices": ("device.count", devices),
        "--device-class": ("device.classes", list(device_classes) or None),
        "--replicas": ("placement.replicas", replicas),
        "--services": ("control.services", services and services.split(",")),
        "--policy": ("placement.policies", list(policies) or None),
    }
    config = load_config(
        config_path,
        sections=load_registry(registry).CONFIG_SECTIONS,
        flags={
            "--set": dict(map(_parse_assignment, assignments)),
            **{flag: {name: value} for flag, (name, value) in given.items() if value is not None},
        },
    )
    config = resolve_nodes(config, folder)
    _run(config, folder, registry, detached=detached)


def _run(config: Config, folder: DataFolder, registry: str, *, detached: bool) -> None:
    """Run the cloud here, or in a process of its own."""
    from atoll import log
    from atoll.config import LogSettings
    from atoll.supervisor.detach import Parent, detach
    from atoll.supervisor.lock import holder
    from atoll.supervisor.start import run_cloud
    from atoll.supervisor.supervise import NAME, StartError
    from atoll.world import DiskError, real_world

    os.umask(0o077)
    world = real_world()
    if detached and holder(folder.lock) is not None:
        _show_screen(folder)
        return
    parent: Parent | None = None
    try:
        parent = detach(folder.log) if detached else None
        log.configure(config[LogSettings], NAME, world.clock)
        run_cloud(
            config,
            folder,
            world,
            registry=registry,
            announce=parent.show if parent else _print_lines,
        )
    except (OperatorError, StartError, DiskError, OSError) as error:
        line = explain(error) or str(error)
        exit_code = EXIT_NOT_UP if isinstance(error, StartError) else EXIT_REFUSED
        if isinstance(error, StartError) and parent:
            line = f"{line} ({folder.log})"
        if parent:
            parent.fail(line, exit_code)
        log.fatal(line)
        sys.exit(exit_code)


def _show_screen(folder: DataFolder) -> None:
    """Print the start screen of a cloud that runs already, once it is up."""
    _print_lines(_ask(folder, "screen")["screen"])


def _ask(folder: DataFolder, question: str) -> Answer:
    """Return what the supervisor of a running cloud answers."""
    import trio

    from atoll.supervisor.answer import ask
    from atoll.supervisor.lock import holder
    from atoll.world import real_world

    try:
        return trio.run(ask, real_world().network, folder.socket, question)
    except ConnectionError as error:
        is_there = holder(folder.lock) is not None
        state = "is starting or stopping" if is_there else "does not run"
        raise OperatorError(f"the cloud on {folder.root} {state}") from error


@click.command()
@data_option
@click.option("--keep-guests", is_flag=True, help="Leave guests and their networks running.")
def down(data: Path, keep_guests: bool) -> None:
    """Finish the requests under way and stop the cloud. Succeeds if none runs."""
    from contextlib import ExitStack

    from atoll.data_folder import DataFolder
    from atoll.registry import BEFORE_DOWN, LEFTOVERS, load
    from atoll.supervisor.lock import stop_holder
    from atoll.world import real_world

    folder = DataFolder(data.absolute())
    with ExitStack() as stack:
        for path in () if keep_guests else BEFORE_DOWN:
            stack.enter_context(load(path)(folder.root, real_world()))
        stopped = stop_holder(folder.lock, STOP_PATIENCE_S)
    for path in () if keep_guests else LEFTOVERS:
        load(path)(folder.root, real_world())
    click.echo("stopped" if stopped else f"no cloud runs on {folder.root}")


@click.command()
@data_option
def reload(data: Path) -> None:
    """Reread the files that people edit, and reopen the log files. SIGHUP does the same."""
    from atoll.data_folder import DataFolder

    answer = _ask(DataFolder(data.absolute()), "reload")
    if answer["failures"]:
        raise OperatorError("; ".join(answer["failures"]))
    click.echo("reloaded")


@click.command()
def version() -> None:
    """Show the version."""
    click.echo(f"atoll {__version__}")


def _parse_assignment(assignment: str) -> tuple[str, object]:
    """Return the setting and value of "section.setting=value"; the value is TOML or a bare word.

    Raises:
        ConfigError: there is no setting or no value.
    """
    import tomllib

    setting, equals, text = assignment.partition("=")
    if not equals or "." not in setting:
        raise ConfigError("--set", assignment, "must be SECTION.SETTING=VALUE")
    try:
        return setting, tomllib.loads(f"value = {text}")["value"]
    except tomllib.TOMLDecodeError:
        return setting, text


def _print_lines(lines: Sequence[str]) -> None:
    for line in lines:
        click.echo(line)
