"""``atoll setup`` and ``atoll doctor``."""

from __future__ import annotations

import os
import shlex
import sys
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import click

from atoll.commands import confirm, json_option
from atoll.data_folder import DEFAULT_FOLDER
from atoll.errors import NotRunningError, OperatorError

if TYPE_CHECKING:
    from atoll.host.changes import Host

EXIT_NOT_READY = 1
_DOWNLOAD_VARIABLES = ("ATOLL_DEBIAN_MIRROR", "http_proxy", "https_proxy", "no_proxy")


@click.command()
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@click.option("--dry-run", is_flag=True, help="Only list the changes.")
@click.option("--undo", is_flag=True, help="Revert what earlier runs did; data folders stay.")
@click.option("--no-user", is_flag=True, help="Do not create the system user.")
def setup(yes: bool, dry_run: bool, undo: bool, no_user: bool) -> None:
    """Prepare this host for networks and servers: packages, a system user, an image and consoles.

    It lists the changes and asks first, and it calls sudo if it needs root. It enables no system
    service. Run it again after an upgrade of Atoll.
    """
    if undo and no_user:
        raise click.UsageError("--no-user cannot be combined with --undo.")
    host = this_host()
    changes = host.plan_undo() if undo else host.plan_setup(with_user=not no_user)
    if not changes:
        click.echo("nothing to undo" if undo else "this host is already set up")
        return
    if os.geteuid() and not dry_run and any(change.needs_root for change in changes):
        flags = {"--yes": yes, "--undo": undo, "--no-user": no_user}
        _repeat_as_root([flag for flag, is_set in flags.items() if is_set])
    click.echo(f"On {host.distribution.name}, this will")
    for number, change in enumerate(changes, 1):
        click.echo(f"  {number}. {change.description}")
    if dry_run:
        return
    if not yes:
        confirm()
    for number, change in enumerate(changes, 1):
        click.echo(f"step {number} of {len(changes)}", err=True)
        change.apply()
    click.echo("the setup is reverted" if undo else "this host is set up")


def _repeat_as_root(flags: list[str]) -> NoReturn:
    from atoll.host.programs import find_program

    # -B: the user's environment must not get bytecode files that only root can delete.
    command = [sys.executable, "-B", "-P", "-m", "atoll", "setup", *flags]
    if (sudo := find_program("sudo")) is None:
        raise OperatorError(f"sudo is not installed; run as root: {shlex.join(command)}")
    if kept := [name for name in _DOWNLOAD_VARIABLES if name in os.environ]:
        command.insert(0, f"--preserve-env={','.join(kept)}")
    os.execv(sudo, [sudo, *command])  # noqa: S606


@click.command()
@click.option(
    "--data",
    type=click.Path(readable=False, path_type=Path),
    default=DEFAULT_FOLDER,
    envvar="ATOLL_DATA",
    help="Data folder to check, if this user can read it.",
)
@click.option(
    "--production",
    is_flag=True,
    help="Check only the production checklist, and exit with 1 on any warning.",
)
@json_option
def doctor(data: Path, as_json: bool, production: bool = False) -> None:
    """Check that this host can run a whole cloud, and name the remedy for each problem.

    Exits with 1 if a check ends in an error. The object store needs only the disks of its indexes.
    If a cloud is running, each item of the production checklist that it misses is a warning.
    """
    from atoll.console import print_json, print_table
    from atoll.host.diagnosis import diagnose
    from atoll.registry import CHECKLIST, DATA_CONDITIONS, load

    if production:
        findings = load(CHECKLIST)(data)
    else:
        host = this_host()
        requirements = [*host.requirements, *load(DATA_CONDITIONS)(host.disk, data)]
        findings = diagnose(replace(host, requirements=requirements))
        with suppress(NotRunningError, PermissionError):
            findings += load(CHECKLIST)(data)
    if as_json:
        print_json([asdict(finding) for finding in findings])
    else:
        rows = [(finding.status, finding.check, finding.detail) for finding in findings]
        print_table(("STATUS", "CHECK", "DETAIL"), rows)
    failures = ("error", "warning") if production else ("error",)
    if any(finding.status in failures for finding in findings):
        raise click.exceptions.Exit(EXIT_NOT_READY)


def this_host() -> Host:
    """Return this machine, with the requirements of all layers."""
    from atoll.host.changes import Host
    from atoll.host.distribution import this_distribution
    from atoll.host.journal import JOURNAL
    from atoll.host.packages import installer_of
    from atoll.registry import HOST_REQUIREMENTS, load
    from atoll.world import real_world

    distribution = this_distribution()
    requirements = [entry for path in HOST_REQUIREMENTS for entry in load(path)(distribution)]
    installer = installer_of(distribution.family)
    return Host(distribution, installer, requirements, real_world().disk, JOURNAL)
