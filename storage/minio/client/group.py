"""What the commands of `mc` share: precise refusals, and the store that an alias names."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

import click

from storage.buckets.connection import Connection, run_connected
from storage.minio.client.aliases import Aliases

T = TypeVar("T")


class PartialGroup(click.Group):
    """A group that says what it has instead of a command that it lacks."""

    group_class: type[click.Group] | type[type] | None = type

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find a command."""
        if args[0] not in self.commands and not args[0].startswith("-"):
            ctx.fail(
                f"this image's mc has no '{ctx.command_path} {args[0]}', only "
                f"{', '.join(sorted(self.commands))}; use MinIO's client or another S3 client"
            )
        return super().resolve_command(ctx, args)


def aliases() -> Aliases:
    """Return the aliases of the running command."""
    known: Aliases = click.get_current_context().obj
    return known


def run_on(alias: str, command: Callable[[Connection], Awaitable[T]]) -> T:
    """Run a command's requests on the store of an alias."""
    return run_connected(aliases().find(alias.rstrip("/")), command)
