"""Carries out `atoll up`: in the foreground, detached, or on a cloud that is already running.

In each case the screen is produced by a client of the supervisor, which sees what users will see.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

import click
import trio

from atoll import log as logging
from atoll.config import LogSettings, ProcessSettings, SupervisorSettings
from atoll.console import Progress, progress
from atoll.errors import OperatorError, explain
from atoll.supervisor.answer import ask, ask_running
from atoll.supervisor.detach import Parent, detach
from atoll.supervisor.forks import ForkedServer
from atoll.supervisor.lock import holder
from atoll.supervisor.start import AlreadyRunningError, prepare_process, supervise
from atoll.supervisor.supervise import NAME, StartError
from atoll.up import screen as screens
from atoll.up.flags import as_flags, save, with_absolute_paths
from atoll.up.last_start import LastStart, access_settings, read_last_start, write_last_start
from atoll.up.request import StartRequest, check_running, check_start
from atoll.up.restart import Restart
from atoll.up.shell import Shell
from atoll.world import DiskError, World

EXIT_NOT_UP: Final = 1
EXIT_REFUSED: Final = 2
POLL_INTERVAL_S: Final = 0.25
_FAILURES: Final = (OperatorError, StartError, DiskError, OSError)

log = logging.get_logger()


def start(
    request: StartRequest, world: World, *, detached: bool, restart: Restart | None = None
) -> int:
    """Bring the cloud up and print its screen; return the exit status.

    Raises:
        OperatorError: the request cannot be carried out.
    """
    os.umask(0o077)
    if (pid := holder(request.folder.lock)) is not None:
        return _confirm(request, world, pid, detached=detached)
    notes = check_start(request, world)
    if restart and restart.has_happened:  # nobody waits for it, or reads its screen
        return _run(request, world, notes, Parent(-1), restart)
    if not detached:
        return _run(request, world, notes, None, restart)
    other = detach(request.folder.log)
    if isinstance(other, Parent):
        return _run(request, world, notes, other, restart)
    with progress("Preparing the data folder") as bar:
        trio.run(_follow, request, world, bar, other.wait)
    if other.exit_code:
        logging.fatal(other.error)
        return other.exit_code
    return _present_detached(request, world, notes)


def _confirm(request: StartRequest, world: World, pid: int, *, detached: bool) -> int:
    """Print the screen of a running cloud, if it is what the flags ask for."""
    if detached or request.flags:
        with progress("Waiting for the cloud"):
            screen = ask_running(
                request.folder,
                partial(screens.fetch_screen, world, request.folder, request.registry),
            )
        notes = check_running(request, screen.config, world)
        if detached:
            return _present_detached(request, world, notes)
    raise AlreadyRunningError(request.folder.root, pid)


def _present_detached(request: StartRequest, world: World, notes: Sequence[str]) -> int:
    present = partial(_present, request, world, notes, is_detached=True)
    if not (problem := ask_running(request.folder, present)):
        return 0
    logging.fatal(problem)
    return EXIT_NOT_UP


def _run(
    request: StartRequest,
    world: World,
    notes: Sequence[str],
    parent: Parent | None,
    restart: Restart | None,
) -> int:
    """Run the cloud in this process until it stops."""
    try:
        logging.configure(request.config[LogSettings], NAME, world.clock)
        prepare_process(world)
        fork_server = None
        if request.config[SupervisorSettings].save_memory:
            large_pages = request.config[ProcessSettings].large_pages
            fork_server = ForkedServer(request.registry, large_pages=large_pages)
        failure = trio.run(_serve, request, world, notes, parent, restart, fork_server)
    except _FAILURES as error:
        failure = error
    if failure is None:
        if restart and restart.is_due:
            restart.execute()
        return 0
    line = explain(failure) or str(failure)
    exit_code = EXIT_NOT_UP if isinstance(failure, StartError) else EXIT_REFUSED
    if parent:
        parent.fail(
            f"{line} ({request.folder.log})" if exit_code == EXIT_NOT_UP else line, exit_code
        )
    logging.fatal(line)
    return exit_code


async def _serve(
    request: StartRequest,
    world: World,
    notes: Sequence[str],
    parent: Parent | None,
    restart: Restart | None,
    fork_server: ForkedServer | None,
) -> Exception | None:
    """Supervise the cloud; return the error that kept it from starting, if any."""
    is_up, failure = trio.Event(), None

    def announce() -> None:
        write_last_start(world.disk, request.folder, _record(request))
        is_up.set()
        if parent:
            parent.succeed()

    async with trio.open_nursery() as nursery:
        if parent is None:
            await nursery.start(_present_foreground, request, world, notes, is_up)
        try:
            await supervise(
                restart.with_kept_ports(request.config) if restart else request.config,
                request.folder,
                world,
                registry=request.registry,
                announce=announce,
                launcher=restart.answer if restart else None,
                fork_server=fork_server,
            )
        except _FAILURES as error:
            failure = error
        nursery.cancel_scope.cancel()
    return failure


def _record(request: StartRequest) -> LastStart:
    access = with_absolute_paths(access_settings(request.config), request.config)
    return LastStart(
        flags=request.flags,
        access={name: value for name, value in access.items() if name not in request.defaults},
        config_file=str(request.config_file.absolute()) if request.config_file else "",
        is_service=os.environ.get("SYSTEMD_EXEC_PID") == str(os.getpid()),
    )


async def _present_foreground(
    request: StartRequest,
    world: World,
    notes: Sequence[str],
    is_up: trio.Event,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Show progress and then the screen. A failure to do so does not stop the cloud."""
    with progress("Preparing the data folder") as bar:
        task_status.started()
        await _follow(request, world, bar, is_up.wait)
    try:
        if problem := await _present(request, world, notes, is_detached=False):
            log.error("the cloud is only partly available", reason=problem)
    except _FAILURES as error:
        log.error("cannot show the start screen", reason=explain(error) or str(error))


async def _follow(
    request: StartRequest, world: World, bar: Progress, wait: Callable[[], Awaitable[None]]
) -> None:
    """Show which processes are still starting, until `wait` returns."""
    while True:
        with trio.move_on_after(POLL_INTERVAL_S):
            await wait()
            return
        with suppress(ConnectionError), trio.move_on_after(POLL_INTERVAL_S):
            roles = (await ask(world.network, request.folder.socket, "status"))["roles"]
            late = [role["role"] for role in roles if role["phase"] != "running"]
            text = f"Starting {', '.join(list(dict.fromkeys(late))[:4])}"
            bar.update(text, done=len(roles) - len(late), total=len(roles))


async def _present(
    request: StartRequest, world: World, notes: Sequence[str], *, is_detached: bool
) -> str:
    """Save the flags if requested, and print the screen; return what does not serve, if anything.

    Raises:
        ConnectionError: the cloud has stopped.
    """
    folder = request.folder
    screen = await screens.fetch_screen(world, folder, request.registry)
    with progress("Checking the addresses"):
        failures = await screens.check_addresses(world, screen)
    notes = [*screen.notes, *await screens.role_notes(world, folder), *notes]
    if request.saves and request.flags and not failures:
        save(world.disk, request.file, request.flags)
        notes.append(f"Saved in {request.file}: {as_flags(request.flags)}")
    elif request.saves:
        notes.append(
            f"Nothing was saved: {'an address fails' if failures else 'no flag is given'}."
        )
    stop = "{sudo}{atoll} down{data}" + ("" if is_detached else "   # or Ctrl-C")
    if read_last_start(folder).is_service:
        stop = "systemctl stop atoll-guests atoll"
    # Output that does not go to a terminal ends up in logs, where a link must not be.
    link = screens.link_for(world, folder, screen) if sys.stdout.isatty() else ""
    shell = Shell.of(folder.root, is_this_shell=is_detached)
    click.echo("\n".join(screens.render(replace(screen, notes=notes), failures, shell, stop, link)))
    if screen.missing:
        missing = ", ".join(screen.missing)
        return f"not ready yet: {missing}; the rest of the cloud keeps running; see atoll status"
    if failures:
        return "the cloud is running, but not all of its addresses answer; see atoll logs"
    return ""
