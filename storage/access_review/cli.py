"""``atoll key check``, added to the commands of `storage.auth.cli`."""

from __future__ import annotations

import json
import sys
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from atoll.commands import data_option, json_option
from atoll.errors import OperatorError
from storage.auth.cli import key_group as key_group

if TYPE_CHECKING:  # imported when the command runs, so that `atoll --help` is fast
    from storage.auth.keys import AccessKey
    from storage.node.running import Running

EXIT_DENIED = 1


@key_group.command()
@data_option
@click.argument("key")
@click.argument("action")
@click.argument("resource", default="")
@click.option(
    "--context",
    multiple=True,
    metavar="NAME=VALUE",
    help="Value of a condition key, such as aws:SourceIp=192.0.2.7; repeatable.",
)
@json_option
def check(
    data: Path, key: str, action: str, resource: str, context: tuple[str, ...], as_json: bool
) -> None:
    """Show whether KEY may perform an S3 action, and which statement decides.

    ACTION is a name such as s3:GetObject, and RESOURCE is BUCKET or BUCKET/OBJECT. The KEY "-"
    stands for anybody. Exits with 0 if the action is allowed, and with 1 if it is denied.
    """
    from atoll.control.addresses import scheme_of
    from storage.access_review.simulator import Decision, Simulator, parse_action, parse_context
    from storage.node.running import run_on_cloud
    from storage.s3.iam.errors import IamError
    from storage.s3.settings import S3Settings
    from storage.swift.settings import SwiftSettings

    try:
        "".join((key, resource, *context)).encode()
    except UnicodeEncodeError as error:
        raise OperatorError("the arguments must be valid UTF-8") from error

    async def decide(running: Running) -> Decision:
        running = _with_flags(running, data)
        config, access_key = running.config, None if key == "-" else await _find_key(running, key)
        simulator = Simulator(
            running.node.store, config[S3Settings], config[SwiftSettings], running.world
        )
        try:
            name, values = parse_action(action), parse_context(context)
            target = await simulator.find_resource(access_key, name, resource)
            return await simulator.decide(
                access_key, name, target, {"scheme": scheme_of(config)}, values
            )
        except IamError as error:
            raise OperatorError(error.message) from error

    is_allowed, reason, statement = run_on_cloud(data, decide)
    if as_json:
        view = {
            "allowed": is_allowed,
            "reason": reason,
            "statement": json.loads(statement or "null"),
        }
        click.echo(json.dumps(view))
    else:
        click.echo(f"{'Allowed' if is_allowed else 'Denied'}. {reason}\n{statement}".strip())
    sys.exit(0 if is_allowed else EXIT_DENIED)


def _with_flags(running: Running, data: Path) -> Running:
    """Add the settings that the cloud got from flags, because some of them affect decisions."""
    from atoll.data_folder import DataFolder
    from atoll.up.last_start import read_last_start

    flags = read_last_start(DataFolder(data)).flags
    return replace(running, config=running.config.replace("the flags of atoll up", flags))


async def _find_key(running: Running, key_id: str) -> AccessKey:
    from atoll.registry import USERS, load
    from storage.auth.access_keys import AccessKeys
    from storage.auth.chain import SeveralKeys
    from storage.auth.suspensions import Suspensions
    from storage.auth.users_file import read_users_file
    from storage.data_folder import StorageFolder
    from storage.s3.iam.principals import Principals
    from storage.s3.iam.store import DirectoryStore

    world, engine = running.world, running.node.store
    secret = running.node.secret
    users = read_users_file(StorageFolder(running.data).users, world)
    others = [load(path)(running.data, secret, running.config, world) for path in USERS]
    keys = SeveralKeys([AccessKeys(engine, users, secret, world), *others])
    suspended = Suspensions(others, users.values())
    key = await Principals(keys, users, DirectoryStore(engine), secret, world, suspended).find(
        key_id
    )
    if key is None:
        raise OperatorError(f"{key_id!r} is not an active access key")
    return key
