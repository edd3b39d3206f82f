"""``atoll import``: moves buckets in from S3, MinIO or Swift while clients use them."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from atoll.commands import data_option
from atoll.errors import OperatorError
from atoll.secret_input import read_secret, read_small_file
from storage.importer.key_file import parse_keys
from storage.model.features import IMPORTING

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.importer.catalog import Import
    from storage.importer.operations import Operations
    from storage.importer.source import SourceAddress
    from storage.node.running import Running

EXIT_INCOMPLETE = 1
SECRET_VARIABLE = "ATOLL_IMPORT_SECRET"  # noqa: S105 - the name of a variable
TOKEN_VARIABLE = "ATOLL_IMPORT_SESSION_TOKEN"  # noqa: S105
FILE_BYTES_MAX = 64 * 1024 * 1024
_NAME = re.compile(r"[A-Za-z0-9][\w.-]{0,63}", re.ASCII)
_ACCOUNT = re.compile(r"AUTH_[^/\0]{1,200}")
_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")

T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Options:
    name: str
    url: str | None
    swift: bool
    user: str | None
    secret_file: Path | None
    session_token_file: Path | None
    region: str | None
    project: str | None
    domain: str | None
    ca_file: Path | None
    account: str | None
    buckets: tuple[str, ...]
    keys: Path | None
    iam: bool
    iam_export: Path | None
    delete: bool
    plan: bool
    verify: bool
    no_wait: bool
    as_json: bool


@click.group("import")
def import_group() -> None:
    """Import buckets from S3, MinIO or Swift while clients use them."""


@import_group.command()
@data_option
@click.argument("name")
@click.option(
    "--from", "url", metavar="URL", help="The S3 endpoint, or Swift's authentication URL."
)
@click.option("--swift", is_flag=True, help="The source uses the Swift API instead of S3.")
@click.option("--user", metavar="NAME", help="The access key, or the user of Swift.")
@click.option(
    "--secret-file",
    type=_FILE,
    help=f"Contains the secret. By default it is read from ${SECRET_VARIABLE}, or prompted for.",
)
@click.option(
    "--session-token-file",
    type=_FILE,
    help=f"Contains the token of a temporary S3 key. By default it is read from ${TOKEN_VARIABLE}.",
)
@click.option("--region", help="The S3 region to sign for; by default us-east-1.")
@click.option("--project", metavar="NAME", help="Sign in to this project with Keystone.")
@click.option("--domain", metavar="NAME", help="Keystone's domain; by default Default.")
@click.option("--ca-file", type=_FILE, help="The certificate authorities to trust, in PEM format.")
@click.option(
    "--account", help="The target account, such as AUTH_test; by default the first user's."
)
@click.option("--bucket", "buckets", multiple=True, metavar="NAME", help="Only this bucket.")
@click.option(
    "--keys",
    type=_FILE,
    help="Include these even if the source does not list them: one BUCKET/KEY per line.",
)
@click.option("--iam", is_flag=True, help="Also import MinIO's users, groups, policies and keys.")
@click.option(
    "--iam-export",
    type=_FILE,
    help="Import these from the output of `mc admin cluster iam export`.",
)
@click.option(
    "--delete", is_flag=True, help="Delete imported versions that no longer exist at the source."
)
@click.option("--plan", is_flag=True, help="Only show what would be copied, and what cannot be.")
@click.option("--verify", is_flag=True, help="Only compare both sides by content.")
@click.option("--no-wait", is_flag=True, help="Return as soon as clients can switch.")
@_json_option
def run(data: Path, **given: Any) -> None:
    """Start the import NAME, or repeat it to catch up.

    The source is stored with its sealed secret, so --from is needed only once. The cluster does
    the copying, and continues without the command. The exit status is 1 if any version was not
    copied, or differs.
    """
    options = _Options(**given)
    _check(options)
    keys = None if options.keys is None else parse_keys(_read(options.keys))
    source = None if options.url is None else (_address(options, options.url), _secret(options))

    async def perform(operations: Operations, running: Running) -> bool:
        from storage.importer import reports

        job = await _job(operations, running, options, source)
        if options.verify:
            return await reports.verify(operations, job, as_json=options.as_json, keys=keys)
        export = None
        if options.iam or options.iam_export:
            archive = None if options.iam_export is None else _read(options.iam_export)
            export = await operations.iam_export(job, archive)
        elif job.identities:
            click.echo(
                "warning: users who were disabled at the source stay active without --iam", err=True
            )
        if export is not None or job.source.kind == "swift":
            reports.warn_of_exposure(job, await operations.other_buckets(job))
        if options.plan:
            reports.show_plan(await operations.plan(job, keys), export, as_json=options.as_json)
            return True
        await running.node.features.activate(IMPORTING)
        owner = next((user for user, account in _users(running) if account == job.account), "admin")
        omissions = await operations.start(
            job, export, owner=owner, deletes=options.delete, keys=keys, report=reports.show_change
        )
        for omission in omissions:
            click.echo(f"not carried over: {reports.printable(omission)}", err=True)
        click.echo(f"import {job.name} is running into {job.account}; clients can switch", err=True)
        if not options.no_wait:
            await reports.follow(operations, job.name)
        job = await operations.existing(job.name)
        return await reports.show(operations, job, as_json=options.as_json)

    if not _on_cloud(data, perform):
        sys.exit(EXIT_INCOMPLETE)


@import_group.command()
@data_option
@click.argument("name", required=False)
@_json_option
def status(data: Path, name: str | None, as_json: bool) -> None:
    """Show all imports; or the import NAME, with every version that it could not copy.

    With NAME, the exit status is 1 if the import is incomplete or was cancelled.
    """

    async def perform(operations: Operations, _running: Running) -> bool:
        from storage.importer import reports

        if name is not None:
            return await reports.show(operations, await operations.existing(name), as_json=as_json)
        views = [job.view() for job in await operations.catalog.imports()]
        lines = map(reports.progress_line, views)
        click.echo(json.dumps({"imports": views}) if as_json else "\n".join(lines) or "no imports")
        return True

    if not _on_cloud(data, perform):
        sys.exit(EXIT_INCOMPLETE)


@import_group.command()
@data_option
@click.argument("name")
def cancel(data: Path, name: str) -> None:
    """Stop the import NAME. Clients see only what was copied, until it is run again."""

    async def perform(operations: Operations, _running: Running) -> None:
        await operations.cancel(await operations.existing(name))

    _on_cloud(data, perform)
    click.echo(f"import {name} is stopped, and its source is no longer read")


@import_group.command()
@data_option
@click.argument("name")
@click.option("--force", is_flag=True, help="Finish even if the import is incomplete.")
def finish(data: Path, name: str, force: bool) -> None:
    """Forget the import NAME and its secret. Its buckets cannot be imported again."""

    async def perform(operations: Operations, _running: Running) -> None:
        await operations.finish(await operations.existing(name), force=force)

    _on_cloud(data, perform)
    click.echo(f"import {name} is finished")


def _check(options: _Options) -> None:
    """Refuse options that contradict each other, or would have no effect."""
    if not _NAME.fullmatch(options.name):
        raise OperatorError("an import's name has up to 64 letters, digits, '.', '-' and '_'")
    if options.account is not None and not _ACCOUNT.fullmatch(options.account):
        raise OperatorError(f"--account {options.account!r}: name an account such as AUTH_test")
    given = {name for name, value in asdict(options).items() if value}
    needs = dict.fromkeys(_OF_SOURCE, "url") | {"project": "swift", "domain": "project"}
    for name, needed in (*needs.items(), ("url", "user")):
        if name in given and needed not in given:
            raise OperatorError(f"{_flag(name)} needs {_flag(needed)}")
    for name, others in _EXCLUDES.items():
        for other in given.intersection(others) if name in given else ():
            raise OperatorError(f"{_flag(name)} cannot be combined with {_flag(other)}")


_OF_SOURCE = ("swift", "user", "secret_file", "session_token_file", "region", "ca_file", "account")
_EXCLUDES = {
    "verify": ("plan", "delete", "no_wait", "iam", "iam_export"),
    "plan": ("delete", "no_wait"),
    "swift": ("region", "session_token_file", "keys", "iam", "iam_export"),
    "iam": ("iam_export",),
}


def _flag(name: str) -> str:
    return "--from" if name == "url" else f"--{name.replace('_', '-')}"


def _read(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise OperatorError(f"{path}: {error.strerror}") from error
    if len(data) > FILE_BYTES_MAX:
        raise OperatorError(f"{path}: larger than {FILE_BYTES_MAX} bytes")
    return data


def _address(options: _Options, url: str) -> SourceAddress:
    from urllib.parse import urlsplit

    from atoll.aws.s3_client import check_origin, trusting
    from storage.importer.source import SourceAddress

    ca_pem = "" if options.ca_file is None else read_small_file(options.ca_file)
    try:
        check_origin(urlsplit(url)._replace(path="").geturl() if options.swift else url)
        if options.ca_file and not (trusting(ca_pem) and url.startswith("https:")):
            raise ValueError("--ca-file needs a certificate, and a source with https")
    except ValueError as error:
        raise OperatorError(str(error)) from error
    words = url + (options.region or "") + ("" if options.swift else options.user or "")
    if not (re.fullmatch(r"[!-~]+", words) and (options.user or "").isprintable()):
        raise OperatorError("--from, --user or --region contains an invalid character")
    address = SourceAddress(
        kind="swift" if options.swift else "s3",
        url=url.rstrip("/"),
        user=options.user or "",
        ca_pem=ca_pem,
        project=options.project or "",
    )
    return replace(
        address, region=options.region or address.region, domain=options.domain or address.domain
    )


def _secret(options: _Options) -> str:
    """Return the secret, followed by the session token if there is one."""
    from storage.importer.s3_source import TOKEN_SEPARATOR

    secret = read_secret(options.secret_file, SECRET_VARIABLE, f"Secret of {options.user}")
    path = options.session_token_file
    token = (read_small_file(path) if path else os.environ.get(TOKEN_VARIABLE, "")).strip()
    if options.swift or not (path or token):
        return secret
    if not re.fullmatch(r"[!-~]+", token):
        raise OperatorError("the session token must be one line of ASCII, without spaces")
    return secret + TOKEN_SEPARATOR + token


async def _job(
    operations: Operations,
    running: Running,
    options: _Options,
    source: tuple[SourceAddress, str] | None,
) -> Import:
    """Return the import that the options describe. Without --from, its buckets stay selected."""
    if source is None:
        job = await operations.existing(options.name)
        return replace(job, selection=options.buckets or job.selection)
    stored = await operations.catalog.find(options.name)
    default = stored.account if stored else next((account for _, account in _users(running)), None)
    account = options.account or default
    if account is None:
        raise OperatorError("users.toml has no user; name the account with --account")
    job = await operations.define(options.name, *source, account)
    return replace(job, selection=options.buckets)


def _users(running: Running) -> list[tuple[str, str]]:
    """Return the users of users.toml, each with its account."""
    from storage.auth.users_file import read_users_file
    from storage.data_folder import StorageFolder

    users = read_users_file(StorageFolder(running.data).users, running.world)
    return [(user.name, user.account) for user in users.values()]


def _on_cloud(data: Path, perform: Callable[[Operations, Running], Awaitable[T]]) -> T:
    from storage.auth.access_keys import AccessKeys
    from storage.auth.command_audit import open_command_audit
    from storage.auth.users_file import read_users_file
    from storage.data_folder import StorageFolder
    from storage.importer.fall_through import FallThrough
    from storage.importer.operations import Operations
    from storage.node.running import run_on_cloud
    from storage.s3.encryption.node_keys import node_keyring

    async def on_node(running: Running) -> T:
        store, secret, world = running.node.store, running.node.secret, running.world
        store.keys = keyring = node_keyring(world, running.data, running.config)
        store.imports = FallThrough(store, keyring, secret)
        users = read_users_file(StorageFolder(running.data).users, world)
        audit = open_command_audit(running, "atoll import")
        return await perform(
            Operations(store, secret, AccessKeys(store, users, secret, world), audit), running
        )

    return run_on_cloud(data, on_node)
