"""``atoll durability``, ``fsck`` and ``keeper``: how safe the data is, and background work."""

from __future__ import annotations

import json
import sys
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import click

from atoll.commands import data_option, json_option
from atoll.console import Progress, print_listing, progress
from atoll.errors import NotRunningError, OperatorError
from atoll.world import World, wall_s

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.ledger.copy_count import CopyCounts
    from storage.ledger.fsck import Findings
    from storage.ledger.opened import Opened

EXIT_SHORT = 1
EXIT_LOST = 3
PAUSE_S = 0.3
REPORT_DEADLINE_S = 10.0


@click.command()
@data_option
@json_option
def durability(data: Path, as_json: bool) -> None:
    """Show how many failures the data survives, and which partitions lack copies.

    Reads the ledger that devices keep, so it answers at once, whether the cloud runs or not. Exits
    with 0 if all copies and fragments exist, with 1 if a partition lacks some, and with 3 if an
    object is lost or no device of a partition can be read. The newest writes of volumes count
    likewise.
    """
    import trio

    from atoll.world import real_world
    from storage.ledger.opened import open_below
    from storage.node.running import keep_quiet

    world = real_world()
    keep_quiet(world)

    with open_below(world, data.absolute()) as opened:
        counts = trio.run(read_copy_counts, world, data, opened)
        _show(counts, opened, wall_s(world.clock), {}, as_json=as_json)


@click.command()
@data_option
@json_option
@click.option(
    "--no-payloads", is_flag=True, help="Check that payloads exist, without reading them."
)
@click.option("--read-only", is_flag=True, help="Do not ask a running cloud to repair damage.")
def fsck(data: Path, as_json: bool, no_payloads: bool, read_only: bool) -> None:
    """Count all copies and fragments on the devices themselves, and verify the payloads.

    Works whether the cloud runs or not. A running cloud is told of damaged payloads, and repairs
    them; needed data is restored from its trash. Exits like `atoll durability`, with which it must
    agree. It also exits with 3 if an object's data is missing from the policy of its storage class.
    """
    import trio

    from atoll.world import real_world
    from storage.ledger.fsck import Fsck
    from storage.ledger.ledger import count_unreadable
    from storage.ledger.opened import open_below, reach_others
    from storage.ledger.remote_devices import Elsewhere
    from storage.model.path import PathHasher
    from storage.node.running import keep_quiet

    world = real_world()
    keep_quiet(world)

    def pause() -> None:
        trio.from_thread.run(trio.sleep, PAUSE_S)

    async def count(opened: Opened, bar: Progress) -> Findings:
        async with reach_others(world, data, opened) as others:
            counter = Fsck(
                opened.placement,
                PathHasher(bytes.fromhex(opened.cluster.hash_salt)),
                opened.devices,
                reads_payloads=not no_payloads,
                others={number: Elsewhere(replica) for number, replica in others.items()},
                pause=pause if opened.is_running else lambda: None,
                on_progress=lambda ring, done: bar.update(f"Checking {ring}", done=done, total=1),
            )
            findings = await world.threads.run(counter.run)
            await _count_open(world, data, opened, findings.counts, reads_blocks=not no_payloads)
        if opened.is_running and not read_only:
            await _report(findings, opened)
            for key in findings.counts.open.short:
                await _seal(world, data, key)
        return findings

    if not read_only:
        _review_trash(data)
    with open_below(world, data.absolute()) as opened:
        with progress("Checking") as bar:
            findings = trio.run(count, opened, bar)
        damaged = sum(map(len, findings.damages.values()))
        facts = {
            "payload_bytes": findings.payload_bytes,
            "damaged": damaged,
            "dangling": findings.dangling,
        }
        for path in findings.dangling_names:
            click.echo(f"atoll: {path!r} is lost: its storage class has no data for it", err=True)
        opened.reasons.update(findings.failures)
        findings.counts.silent |= opened.reasons.keys()
        count_unreadable(findings.counts, opened.placement)
        _show(findings.counts, opened, None, facts, as_json=as_json)
        if findings.failures:  # ranges counted earlier include copies that are now unreadable
            sys.exit(EXIT_SHORT)


def _review_trash(data: Path) -> None:
    """Restore what is needed from the trash of all devices, if a cloud is running."""
    from storage.auditor.trash_review import review_cluster
    from storage.node.running import run_on_cloud

    try:
        restored, failures = run_on_cloud(data, lambda running: review_cluster(running.node))
    except NotRunningError:
        return
    except OperatorError as error:
        click.echo(f"atoll: the trash was not checked: {error}", err=True)
        return
    for failure in failures:
        click.echo(f"atoll: {failure}", err=True)
    if restored:
        click.echo(f"atoll: objects restored from the trash: {restored}", err=True)


async def read_copy_counts(world: World, data: Path, opened: Opened) -> CopyCounts:
    """Count the copies of objects and volumes from the ledgers. On cancel: nothing has changed."""
    from storage.ledger.ledger import Ledger
    from storage.ledger.opened import reach_others

    async with reach_others(world, data, opened):
        counts = await Ledger(opened.placement, opened.replicas).read()
        await _count_open(world, data, opened, counts, reads_blocks=False)
    return counts


async def _count_open(
    world: World, data: Path, opened: Opened, counts: CopyCounts, *, reads_blocks: bool
) -> None:
    """Add the open segments of volumes, if there ever were any."""
    from atoll.data_folder import DataFolder
    from storage.data_folder import StorageFolder
    from storage.ledger.opened import nodes_below

    if any(StorageFolder(one.root).volumes.exists() for one in nodes_below(DataFolder(data))):
        from storage.volume.hosting.survey import survey

        counts.open = await survey(world, opened, reads_blocks=reads_blocks)


async def _seal(world: World, data: Path, key: str) -> None:
    """Have objects made of a volume's open segments, which gives them all copies again."""
    from storage.node.running import find_node
    from storage.volume.client import VolumeClient
    from storage.volume.errors import ERRORS

    pool, _, name = key.partition("/")
    try:
        await VolumeClient(world.network, find_node(data).root, pool).seal(name)
    except ERRORS as error:
        click.echo(f"atoll: volume {key} is not repaired: {error}", err=True)


async def _report(findings: Findings, opened: Opened) -> None:
    """Report damaged payloads to the disk processes, which set them aside."""
    import trio

    from storage.writer.client import CommitUnknownError, DeviceUnavailableError

    for number, asks in findings.damages.items():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(opened.clients[number].run)
            for ask in asks:
                try:
                    await opened.clients[number].commit([ask], REPORT_DEADLINE_S)
                except (DeviceUnavailableError, CommitUnknownError) as error:
                    click.echo(f"atoll: device {number} was not told: {error}", err=True)
                    break
            nursery.cancel_scope.cancel()


def _show(
    counts: CopyCounts, opened: Opened, now_s: float | None, facts: dict[str, int], *, as_json: bool
) -> None:
    """Print the result, and exit with the status for it."""
    from storage.ledger.durability import durability_lines

    if as_json:
        click.echo(json.dumps(counts.facts() | facts, indent=2))
    else:
        for line in durability_lines(counts, opened.reasons, now_s):
            click.echo(line)
        if facts:
            click.echo(
                f"{facts['payload_bytes']:,} bytes read, {facts['damaged']} payloads damaged"
            )
        if facts.get("dangling"):
            click.echo(f"objects lost from the policy of their storage class: {facts['dangling']}")
    if counts.lost or facts.get("dangling") or counts.unreadable or 0 in counts.open.short.values():
        sys.exit(EXIT_LOST)
    if counts.short or counts.open.short or counts.open.unknown:
        sys.exit(EXIT_SHORT)


@click.group("keeper")
def keeper_group() -> None:
    """Pause and resume background work."""


@keeper_group.command("list")
@data_option
@json_option
def list_duties(data: Path, as_json: bool) -> None:
    """List the duties, what each is for, and which are paused."""
    from storage.duties.duty import DUTIES

    paused = _read_paused(data)
    print_listing(
        [
            {"name": name, "paused": name in paused, "purpose": text}
            for name, text in DUTIES.items()
        ],
        lambda one: f"{one['name']:<15}{'paused' if one['paused'] else '':<8}{one['purpose']}",
        as_json=as_json,
    )


@keeper_group.command()
@data_option
@click.argument("names", metavar="[DUTY]...", nargs=-1)
def pause(data: Path, names: tuple[str, ...]) -> None:
    """Pause the named duties, or all of them, until they are resumed.

    Work in progress is interrupted. The duties stay paused after a restart.
    """
    _write_paused(data, _read_paused(data) | _duties(names))


@keeper_group.command()
@data_option
@click.argument("names", metavar="[DUTY]...", nargs=-1)
def resume(data: Path, names: tuple[str, ...]) -> None:
    """Resume the named duties, or all of them."""
    _write_paused(data, _read_paused(data) - _duties(names))


def _duties(names: tuple[str, ...]) -> set[str]:
    """Return the named duties, or all if none is named.

    Raises:
        OperatorError: there is no such duty.
    """
    from storage.duties.duty import DUTIES

    unknown = sorted(set(names) - DUTIES.keys())
    if unknown:
        raise OperatorError(f"there is no duty {unknown[0]!r}; there are {', '.join(DUTIES)}")
    return set(names or DUTIES)


def _read_paused(data: Path) -> set[str]:
    """Return the duties that are paused on any node below a folder."""
    from atoll.world import real_world
    from storage.duties.duty import read_paused

    disk = real_world().disk
    return {name for path in _files_of_paused(data) for name in read_paused(disk, path)}


def _write_paused(data: Path, names: set[str]) -> None:
    import trio

    from atoll.data_folder import DataFolder
    from atoll.world import real_world
    from storage.duties.duty import write_paused
    from storage.ledger.opened import nodes_below
    from storage.node.report import ask_supervisor

    for path in _files_of_paused(data):
        write_paused(real_world().disk, path, names)
    for node in nodes_below(DataFolder(data.absolute())):
        with suppress(OSError, trio.TooSlowError):  # it reads the file when it starts
            trio.run(ask_supervisor(real_world(), node), "wake")
    click.echo(f"paused: {', '.join(sorted(names)) or 'nothing'}")


def _files_of_paused(data: Path) -> list[Path]:
    from atoll.data_folder import DataFolder
    from storage.data_folder import StorageFolder
    from storage.ledger.opened import nodes_below

    nodes = nodes_below(DataFolder(data.absolute()))
    return [StorageFolder(node.root).paused for node in nodes]
