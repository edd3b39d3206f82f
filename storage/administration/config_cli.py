"""``atoll config``: the settings of the whole cluster."""

from __future__ import annotations

import os
import sys
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from atoll.commands import data_option, json_option
from atoll.console import print_json, print_table, printable
from atoll.errors import OperatorError

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.node.running import Running

DEADLINE_S = 120.0
RESTART_HINT = "To apply the changes, run: atoll cluster restart"


@click.group("config")
def config_group() -> None:
    """Show and change the settings of all nodes.

    A node's own atoll.toml and flags override them.
    """


@config_group.command()
@data_option
@json_option
@click.argument("names", nargs=-1, metavar="[SECTION[.SETTING]]...")
def get(data: Path, as_json: bool, names: tuple[str, ...]) -> None:
    """Show this node's settings and their sources; by default, all that are set.

    Secrets are hidden.
    """
    from atoll.config import Config
    from atoll.config.cluster_settings import inherit
    from atoll.up.flags import display_value
    from storage.administration.settings import report_settings
    from storage.node.running import run_on_cloud

    chosen = [setting for name in names for setting in Config().expand(name)]

    async def read(running: Running) -> list[tuple[str, str, str, str]]:
        report = await report_settings(running)
        own, shared = report["own"], inherit(Config(), running.world.disk, running.data)
        sources = dict.fromkeys(shared.names, "cluster") | dict.fromkeys(own, "node")
        rows = []
        for name in chosen or sorted({*sources, *report["pending"]}):
            value = own.get(name) or display_value(shared.config, name)
            in_effect = report["pending"].get(name, [value])[0]
            rows.append((name, value, sources.get(name, "default"), in_effect))
        return rows

    _print(("SETTING", "VALUE", "SOURCE", "RUNNING"), run_on_cloud(data, read, DEADLINE_S), as_json)


@config_group.command("set")
@data_option
@click.option("--unset", multiple=True, metavar="SECTION.SETTING", help="Restore the default.")
@click.option("--preview", is_flag=True, help="Validate and show the changes; store nothing.")
@click.argument("assignments", nargs=-1, metavar="[SECTION.SETTING=VALUE]...")
def set_command(
    data: Path, unset: tuple[str, ...], preview: bool, assignments: tuple[str, ...]
) -> None:
    """Validate and store settings for all nodes, and say which nodes need a restart.

    A value is TOML, or a bare word. If one is invalid, nothing changes.
    """
    from atoll.up.flags import parse_assignment
    from storage.administration.settings import change_settings
    from storage.node.running import run_on_cloud

    assigned = dict(parse_assignment(one, "config set") for one in assignments)
    if not assigned and not unset:
        raise OperatorError("give SECTION.SETTING=VALUE, or --unset SECTION.SETTING")
    if len(assigned) < len(assignments):
        raise OperatorError("a setting is given twice")
    user = os.environ.get("SUDO_USER") or os.environ.get("USER") or f"uid{os.getuid()}"

    async def change(running: Running) -> None:
        author = f"{user}@{running.node.identity.name or os.uname().nodename}"
        new, changes = await change_settings(running.node, assigned, unset, author, preview=preview)
        for one in changes:
            click.echo(printable(f"{one.setting}: {one.old} -> {one.new}"))
        is_stored = changes and not preview
        click.echo(f"Stored revision {new.revision}." if is_stored else "Nothing was changed.")
        planned = {one.setting for one in changes} if preview else set()
        await _explain(running, {*assigned, *unset, *(one.setting for one in changes)}, planned)

    run_on_cloud(data, change, DEADLINE_S)


async def _explain(running: Running, settings: Collection[str], planned: set[str]) -> None:
    """Print which nodes override some settings, and which need a restart."""
    reports, problems = await _reports(running)
    for node, report in reports.items():
        for name in sorted(report["own"].keys() & settings):
            click.echo(printable(f"Node {node} keeps its own {name} = {report['own'][name]}."))
    _warn(problems)
    late = [node for node, one in reports.items() if one["pending"] or planned - one["own"].keys()]
    if late:
        click.echo(f"{'Would need' if planned else 'Needs'} a restart: {', '.join(late)}")
    if late and not planned:
        click.echo(RESTART_HINT)


@config_group.command()
@data_option
@json_option
def diff(data: Path, as_json: bool) -> None:
    """Show what a restart would change on each node, and where nodes override the cluster.

    Exits with 1 if a node needs a restart, ignores a setting, or does not respond.
    """
    from atoll.config import Config
    from atoll.config.cluster_settings import inherit, is_node_only
    from atoll.up.flags import display_value
    from storage.node.running import run_on_cloud

    async def compare(running: Running) -> bool:
        reports, problems = await _reports(running)
        shared, rows = inherit(Config(), running.world.disk, running.data), []
        for node, report in reports.items():
            pending = report["pending"]
            rows += [(node, name, *values, "needs a restart") for name, values in pending.items()]
            for name, value in sorted(report["own"].items()):
                is_uniform = all(other["own"].get(name) == value for other in reports.values())
                if name in pending or is_node_only(name):
                    continue
                if name in shared.names or not is_uniform:
                    state = f"overrides {display_value(shared.config, name)}"
                    rows.append((node, name, value, value, state))
        if rows or as_json:
            _print(("NODE", "SETTING", "RUNNING", "CONFIGURED", "STATE"), rows, as_json)
        elif not problems:
            click.echo("All nodes run with the cluster's settings.")
        _warn(problems)
        return bool(problems) or any(report["pending"] for report in reports.values())

    sys.exit(int(run_on_cloud(data, compare, DEADLINE_S)))


@config_group.command()
@data_option
@json_option
def history(data: Path, as_json: bool) -> None:
    """List the last 200 changes of the cluster's settings, oldest first."""
    from storage.administration.settings import Change, read_settings
    from storage.node.running import run_on_cloud

    stored = run_on_cloud(data, lambda running: read_settings(running.node), DEADLINE_S)
    _print(tuple(map(str.upper, Change._fields)), stored.history, as_json)


async def _reports(running: Running) -> tuple[dict[str, Any], list[str]]:
    """Update the nodes' copies; return their reports by name, and their problems."""
    from storage.administration.calls import call_each, node_names
    from storage.model.features import ADMINISTRATION

    await running.node.features.activate(ADMINISTRATION)
    names = await node_names(running)
    results, problems = await call_each(running, names, "settings")
    reports = {names[address]: report for address, report in results.items()}
    problems += [f"node {node}: {one}" for node in reports for one in reports[node]["problems"]]
    return reports, problems


def _warn(problems: list[str]) -> None:
    for problem in problems:
        click.echo(printable(f"warning: {problem}"), err=True)


def _print(header: tuple[str, ...], rows: list[Any], as_json: bool) -> None:
    if as_json:
        print_json([dict(zip(map(str.lower, header), row, strict=True)) for row in rows])
    else:
        print_table(header, rows)
