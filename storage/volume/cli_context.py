"""What the subcommands of `atoll volume` share: arguments, the client, and output."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

import click
from click.core import ParameterSource

from storage.volume.model import (
    CINDER_POOL,
    DEFAULT_POOL,
    NAME,
    TEMPORARY_POOLS,
    VolumeInfo,
)
from storage.volume.printing import (
    explained,
    facts,
    volume_lines,
)

if TYPE_CHECKING:
    from storage.volume.client import VolumeClient

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., object])
source_argument = click.argument("source", metavar="NAME[@SNAPSHOT]")


def split_source(source: str) -> tuple[str, str | None]:
    """Split NAME[@SNAPSHOT]."""
    name, mark, kept = source.partition("@")
    return name, kept if mark else None


@dataclass(frozen=True, slots=True)
class Target:
    """The options before the subcommand: the pool, and the client for `--endpoint`."""

    pool: str = DEFAULT_POOL
    remote: VolumeClient | None = None


def target() -> Target:
    """Return the target of the running command."""
    return click.get_current_context().ensure_object(Target)


def checked_name(_context: click.Context, _param: click.Parameter, name: str | None) -> str | None:
    """Validate a parameter that is a name."""
    if name is not None and not NAME.fullmatch(name):
        raise click.BadParameter("use 1 to 63 letters and digits, and . - _ after the first")
    return name


def checked_pool(context: click.Context, param: click.Parameter, pool: str | None) -> str | None:
    """Validate a parameter that is a pool of standalone volumes."""
    if pool in (CINDER_POOL, *TEMPORARY_POOLS):
        raise click.BadParameter(f"the cloud manages the pool {pool} itself; choose another name")
    return checked_name(context, param, pool)


def remote_options(command: F) -> F:
    """Add the options for the remote API."""
    file = click.Path(dir_okay=False, path_type=Path)
    for flag, kind, metavar, text in (
        ("ca-file", file, "FILE", "Authorities to trust for https, instead of the system's."),
        ("token-file", file, "FILE", "File with the token; by default $ATOLL_VOLUME_TOKEN."),
        ("endpoint", click.STRING, "URL[,URL...]", "Use the remote API of these nodes."),
    ):
        variable = f"ATOLL_VOLUME_{flag.upper().replace('-', '_')}"
        command = click.option(
            f"--{flag}", type=kind, metavar=metavar, envvar=variable, show_envvar=True, help=text
        )(command)
    return command


def run(data: Path, action: Callable[[VolumeClient], Awaitable[T]], pool: str = "") -> T:
    """Run a function with the target's client; raises OperatorError for expected failures."""
    import trio

    client = target().remote
    if client is None:
        from atoll.world import real_world
        from storage.node.running import find_node
        from storage.volume.client import VolumeClient

        client = VolumeClient(real_world().network, find_node(data).root, pool or target().pool)
    elif click.get_current_context().get_parameter_source("data") == ParameterSource.COMMANDLINE:
        raise click.UsageError("--data and --endpoint are mutually exclusive")
    return trio.run(explained, action(client))


def show_volume(volume: VolumeInfo, as_json: bool) -> None:
    """Print a volume."""
    show(facts(volume), volume_lines(volume), as_json)


def show(view: object, lines: list[str], as_json: bool) -> None:
    """Print a result as JSON or as lines."""
    for line in [json.dumps(view, indent=2)] if as_json else lines:
        click.echo(line)
