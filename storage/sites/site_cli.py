"""``atoll site``: a standby site that follows a primary, and takes over from it."""

from __future__ import annotations

import json
import math
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

import click

from atoll.commands import data_option, json_option
from atoll.console import format_size, print_json, print_table, printable
from atoll.errors import OperatorError
from atoll.secret_input import read_secret, read_small_file
from atoll.times import format_time_ms

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.model.sites import Subject
    from storage.node.running import Running
    from storage.node.site_record import SiteRecord
    from storage.sites.credentials import Credential
    from storage.sites.operations import Operations

TOKEN_VARIABLE = "ATOLL_SITE_TOKEN"  # noqa: S105 - the name of a variable
TIMEOUT_S = 3900
"""A change of roles waits for running uploads, which may last an hour."""
_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_plan_option = click.option("--plan", is_flag=True, help="Only show what would happen.")
_json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")

T = TypeVar("T")


@click.group("site")
def site_group() -> None:
    """Keep a standby site, and switch to it."""


@site_group.command()
@data_option
@click.option("--account", "accounts", multiple=True, help="Only this account, such as AUTH_demo.")
def token(data: Path, accounts: tuple[str, ...]) -> None:
    """Print a token with which another site can follow this one. It works once, for an hour."""
    click.echo(_run(data, lambda operations: operations.invite(accounts), "invite_site"))


@site_group.command()
@data_option
@click.argument("url")
@click.option(
    "--token-file",
    type=_FILE,
    help=f"Contains the token. By default it is read from ${TOKEN_VARIABLE}, or prompted for.",
)
@click.option("--ca-file", type=_FILE, help="The certificate authorities to trust, in PEM format.")
@_plan_option
def follow(data: Path, url: str, token_file: Path | None, ca_file: Path | None, plan: bool) -> None:
    """Make this site the read-only standby of the site whose S3 endpoint is URL."""
    from atoll.aws.s3_client import check_origin, trusting

    ca_pem = "" if ca_file is None else read_small_file(ca_file)
    try:
        check_origin(url)
        if ca_file and not (trusting(ca_pem) and url.startswith("https:")):
            raise ValueError("--ca-file needs a certificate, and a URL with https")
    except ValueError as error:
        raise OperatorError(str(error)) from error
    secret = read_secret(token_file, TOKEN_VARIABLE, "Token", "--token-file")

    async def perform(operations: Operations) -> None:
        offer = await operations.examine(url.rstrip("/"), ca_pem, secret)
        rows = [(name, *usage[:2], format_size(usage[2])) for name, usage in offer.usage.items()]
        print_table(("ACCOUNT", "BUCKETS", "OBJECTS", "SIZE"), rows)
        scope = "These" if offer.accounts else "All"
        click.echo(f"{scope} accounts here get the primary's buckets, settings and stored keys.")
        if offer.cluster_id == (await operations.record()).peer:
            click.echo("Writes that only this site has are kept; see `atoll site recovered`.")
        if offer.has_standby and offer.peer != operations.site.cluster_id:
            click.echo("The primary's present standby stops receiving changes.")
        if not plan:
            await operations.follow(offer)
            click.echo("This site is now a read-only standby.")

    _run(data, perform, "" if plan else "follow_site", needs_feature=True)


@site_group.command()
@data_option
@_json_option
def status(data: Path, as_json: bool) -> None:
    """Show this site's role, and up to when the standby is complete."""
    record = _run(data, lambda operations: operations.record())
    if as_json:
        fields = "role", "accounts", "url", "complete_ms", "backlog", "problem", "has_recovered"
        view = {name: getattr(record, name) for name in (*fields, "rollback", "needs_review")}
        print_json(view | {"is_comparing": record.scan is not None or bool(record.rollback)})
        return
    click.echo(f"Role: {record.role}" + (f" of {record.url}" if record.url else ""))
    if record.secret:
        click.echo(printable(f"Accounts: {', '.join(record.accounts) or 'all'}"))
    if record.secret or record.complete_ms:
        click.echo(_completeness(record))
    _print_warnings(record)
    if record.url:
        click.echo(f"Backlog: {record.backlog:,}")
        if record.scan is not None:
            click.echo(printable(f"Comparing everything, now at /{'/'.join(record.scan[1:])}"))
    if record.has_recovered and not record.needs_review:
        click.echo("Data that only this site had was set aside; see `atoll site recovered`.")
    if record.former:
        click.echo(f"The former primary {record.former[0]} has not been made read-only yet.")
    if record.problem:
        click.echo(printable(f"Problem: {record.problem}"))


@site_group.command()
@data_option
@click.option("--force", is_flag=True, help="Do not wait for the other site, as after a disaster.")
@click.option("--keep-primary", is_flag=True, help="With --force: leave it writable, for a drill.")
@_plan_option
def promote(data: Path, force: bool, keep_primary: bool, plan: bool) -> None:
    """Let clients write here. The primary first becomes read-only, so nothing is lost.

    To abandon an unfinished switch, run this with --force at the former primary.
    """
    from storage.node.site_record import Role
    from storage.sites.operations import require_role

    if keep_primary and not force:
        raise click.UsageError("--keep-primary needs --force")

    async def perform(operations: Operations) -> None:
        record = await operations.record()
        if force or record.role is Role.PROMOTING:
            require_role(record, (Role.STANDBY, Role.DEMOTED, Role.JOINING, Role.PROMOTING))
            demotes = bool(record.former or (record.url and not keep_primary))
            record = record if plan else await operations.promote(demotes=demotes)
            if not record.has_standby:
                click.echo(_completeness(record))
            outcome = "becomes read-only once it responds" if demotes else "is not notified"
            click.echo(f"The other site {outcome}; keep clients away from it.")
        else:
            await operations.check_switch()
            click.echo(f"{record.url} becomes read-only, and its last writes are copied.")
            if not plan:
                await operations.switch()
        _print_warnings(await operations.record())
        if not plan:
            click.echo("This site now accepts writes.")

    _run(data, perform, "" if plan else "promote_site", needs_keys=not force)


@site_group.command()
@data_option
def detach(data: Path) -> None:
    """On a primary: stop serving its standby, which keeps its copy.

    After a forced promotion: stop trying to reach the former primary.
    """
    _run(data, lambda operations: operations.detach(), "detach_site")
    click.echo("This site has no standby now.")


@site_group.command()
@data_option
@click.option("--repair", is_flag=True, help="Then compare every record, and fix what differs.")
def verify(data: Path, repair: bool) -> None:
    """On a standby: compare keys, settings and listed versions with the primary.

    It reads no content. The exit status is 1 if anything differs, even if it is just being copied.
    """
    differing = 0

    def report(subject: Subject, finding: str) -> None:
        nonlocal differing
        differing += 1
        click.echo(printable(f"{subject.path}: {finding}"))

    async def perform(operations: Operations) -> None:
        count = await operations.verify(report)
        click.echo(f"{differing:,} of {count:,} names differ")
        if repair:
            await operations.rescan()
            click.echo("The repair has started; see `atoll site status`.")

    _run(data, perform, timeout_s=math.inf)
    if differing:
        sys.exit(1)


@site_group.command()
@data_option
@click.option(
    "--acknowledge",
    is_flag=True,
    help="Then end the warning that follows a restore.",
)
@json_option
def recovered(data: Path, acknowledge: bool, as_json: bool) -> None:
    """List what this site has set aside because its primary lacks it, and where it is now.

    With --json, each line is one object.
    """

    async def perform(operations: Operations) -> None:
        record = await operations.record()
        if record.url and record.scan is not None:
            click.echo("warning: the comparison has not ended, so more may follow", err=True)
        async for bucket, entry in operations.recovered():
            kind = "deleted" if entry.is_delete_marker else "written"
            path = f"{bucket.account}/{bucket.name}/{entry.name}"
            view = {"change": kind, "version_id": entry.version_id, "path": path}
            click.echo(json.dumps(view) if as_json else printable(" ".join(view.values())))
        if acknowledge:
            await operations.acknowledge()
        elif record.needs_review and not record.has_standby:
            click.echo("When you have what you need, repeat this with --acknowledge.", err=True)

    _run(data, perform, "acknowledge_site_recovery" if acknowledge else "", math.inf)


@site_group.command()
@data_option
@click.option("--revoke", metavar="NAME", help="Stop accepting this user, key or project.")
@json_option
def credentials(data: Path, revoke: str | None, as_json: bool) -> None:
    """List the users of users.toml, the projects and the EC2 keys that came from other sites."""
    from storage.sites.credentials import read_credentials, update_credentials

    def without(inherited: list[Credential]) -> list[Credential]:
        rest = [entry for entry in inherited if revoke not in (entry.name, entry.account)]
        if rest == inherited:
            raise OperatorError(f"no user, key or project {revoke!r} came from another site")
        return rest

    async def perform(operations: Operations) -> None:
        if revoke is not None:
            if (await operations.record()).url:
                raise OperatorError("this site is a standby; revoke it at the primary")
            await update_credentials(operations.site, without)
        rows = [entry[:4] for entry in await read_credentials(operations.site)]
        if as_json:
            keys = "cluster", "kind", "name", "account"
            print_json([dict(zip(keys, row, strict=True)) for row in rows])
        else:
            print_table(("FROM CLUSTER", "KIND", "NAME", "ACCOUNT"), rows)

    _run(data, perform, "" if revoke is None else "revoke_site_credential")


def _completeness(record: SiteRecord) -> str:
    if not record.complete_ms:
        return "The copy has never been complete."
    verb = "was" if record.rollback else "is"
    return f"The copy {verb} complete up to {format_time_ms(record.complete_ms)}."


def _print_warnings(record: SiteRecord) -> None:
    from storage.sites.lag import rollback_warnings

    for warning in rollback_warnings(record):
        click.echo(f"Warning: {warning}.")


def _run(
    data: Path,
    perform: Callable[[Operations], Awaitable[T]],
    audited_as: str = "",
    timeout_s: float = TIMEOUT_S,
    *,
    needs_keys: bool = False,
    needs_feature: bool = False,
) -> T:
    from storage.auth.command_audit import open_command_audit
    from storage.importer.source import SourceError
    from storage.model.features import SITES
    from storage.model.reserved import SYSTEM_ACCOUNT
    from storage.node.running import run_on_cloud
    from storage.s3.encryption.node_keys import node_keyring
    from storage.sites.operations import Operations
    from storage.sites.site import Site

    async def on_node(running: Running) -> T:
        if needs_feature:
            await running.node.features.check(SITES)
        if needs_keys:
            running.node.store.keys = node_keyring(running.world, running.data, running.config)
        try:
            result = await perform(Operations(Site.of(running.node)))
        except SourceError as error:
            raise OperatorError(printable(str(error))) from error
        if audited_as:
            audit = open_command_audit(running, "atoll site")
            await audit(SYSTEM_ACCOUNT, [(f"storage:{audited_as}", "site")])
        return result

    return run_on_cloud(data, on_node, timeout_s)
