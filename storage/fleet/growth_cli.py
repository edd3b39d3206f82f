"""What ``atoll cluster init`` does with the folder of a standalone node."""

from __future__ import annotations

import os
from dataclasses import replace

import click
from click.core import ParameterSource

from atoll.config import Config, ServerSettings
from atoll.errors import OperatorError
from atoll.world import Disk
from storage.data_folder import StorageFolder
from storage.model.policies import parse_policy
from storage.node.endpoints import check_own
from storage.node.growth import Growth

_REMEDIES = {
    "devices": ("--devices", "atoll device add"),
    "classes": ("--device-class", "atoll device class"),
}


def copies_in(policies: tuple[str, ...]) -> int:
    """Return the number that `--policy` gives; raises OperatorError for anything else."""
    policy = parse_policy(policies[0], 0)
    if len(policies) > 1 or not policies[0].removeprefix("replicated:").isdecimal():
        raise OperatorError(
            "this cloud has its policies already, so --policy takes only a number of copies; add "
            "others later with: atoll policy add"
        )
    policy.check()
    return policy.copies


def grow(
    disk: Disk, folder: StorageFolder, config: Config, growth: Growth, *, is_preview: bool
) -> None:
    """Convert the node unless this is a preview, and say what changes; raises OperatorError."""
    context = click.get_current_context()
    for name, (flag, remedy) in _REMEDIES.items():
        if context.get_parameter_source(name) is not ParameterSource.DEFAULT:
            raise OperatorError(f"{flag} applies to a new folder; here, use: {remedy}")
    check_own(growth.node.address, growth.node.address)
    listen = f"{growth.node.listen}, unless atoll up gets --listen"
    if "server.listen" in config.explicit():
        growth = replace(growth, node=replace(growth.node, listen=config[ServerSettings].listen))
        listen = f"{config[ServerSettings].listen}, as server.listen says"
    elif not growth.saves_listen:
        listen = "the address that atoll up gets with --listen"
    lines = [
        f"node      {growth.name or os.uname().nodename} at {growth.node.address}",
        f"clients   {listen}",
        *growth.describe(disk, folder),
    ]
    if not is_preview:
        growth.apply(disk, folder)
    click.echo("\n".join(lines))
