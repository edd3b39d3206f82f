"""What the subcommands of `atoll volume` share: arguments, the client, and output."""

from __future__ import annotations

import json
import re
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

import click

from storage.volume.model import (
    DEFAULT_POOL,
    VolumeInfo,
)
from storage.volume.printing import (
    UNITS,
    explained,
    facts,
    volume_lines,
)

if TYPE_CHECKING:
    from storage.volume.client import VolumeClient

T = TypeVar("T")
source_argument = click.argument("source", metavar="NAME[@SNAPSHOT]")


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


SIZE = SizeType()


def split_source(source: str) -> tuple[str, str | None]:
    """Split NAME[@SNAPSHOT]."""
    name, mark, kept = source.partition("@")
    return name, kept if mark else None


def run(data: Path, work: Callable[[VolumeClient], Awaitable[T]], pool: str = DEFAULT_POOL) -> T:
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


def show_volume(volume: VolumeInfo, as_json: bool) -> None:
    """Print a volume."""
    show(facts(volume), volume_lines(volume), as_json)


def show(view: object, lines: list[str], as_json: bool) -> None:
    """Print a result as JSON or as lines."""
    for line in [json.dumps(view, indent=2)] if as_json else lines:
        click.echo(line)
