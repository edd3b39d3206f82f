"""Starts, finds and ends daemons.

They are nobody's children. Once one has taken its files, what it was given is noted beside them, so
a restarted agent knows it; the note counts only while the process lives.
"""

from __future__ import annotations

import json
import os
import select
import signal
from contextlib import suppress
from pathlib import Path

from net.agent.kernel.programs import run
from net.agent.servers import leases
from net.agent.servers.statistics import carrying_over
from net.agent.shape import Server

END_DEADLINE_S = 10
_GIVEN = "given.json"
_PROCESSES = Path("/proc")


def find_servers(folder: Path) -> tuple[Server, ...]:
    """Return the servers that run for a folder, and for those in it."""
    folders = (folder, *(path.parent for path in folder.glob("*/pid")))
    return tuple(_given(one) for one in folders if server_pid(one))


def serve(server: Server) -> None:
    """Start a server in this thread's namespace, in the place of the one that there may be.

    Raises:
        OSError: it does not start.
    """
    if server_pid(server.folder):
        dismiss(server.folder)
    leases.strike(server.folder, _stale_leases(server))
    _write_files(server)
    run(*server.arguments)  # it goes into the background once it listens
    _note(server)


def remind(server: Server) -> None:
    """Have a server take its new files, without a break for its clients.

    Raises:
        OSError: it does not take them, and goes on as it was.
    """
    pid, stale = server_pid(server.folder), _stale_leases(server)
    if pid is None or any(one.address.version == 6 for one in stale):
        serve(server)  # only its holder could give a lease of DHCPv6 back
        return
    _write_files(server)
    if server.arguments[0] == "haproxy":
        with carrying_over(server.folder):
            run(*server.arguments, "-x", f"{server.folder}/stats", "-sf", str(pid))
    else:
        os.kill(pid, signal.SIGHUP)
        for lease in stale:
            leases.release(lease.client, lease.address)
    _note(server)


def dismiss(folder: Path) -> None:
    """End the server of a folder, and its predecessors that still serve their last clients."""
    for pid in (int(path.name) for path in _PROCESSES.iterdir() if path.name.isdigit()):
        if _serves(pid, folder):
            with suppress(ProcessLookupError):
                _end(pid)
    (folder / "pid").unlink(missing_ok=True)


def dismiss_all(folder: Path) -> None:
    """End all servers of a folder and of those in it, and remove it."""
    for path in list(folder.rglob("pid")):
        dismiss(path.parent)
    for path in (*sorted(folder.rglob("*"), reverse=True), folder):  # folders come last
        if path.is_dir():
            path.rmdir()
        else:
            path.unlink(missing_ok=True)


def _end(pid: int) -> None:
    """Kill a process, and wait until its sockets are free. It has nothing to save."""
    fd = os.pidfd_open(pid)
    try:
        signal.pidfd_send_signal(fd, signal.SIGKILL)
        ending = select.poll()
        ending.register(fd)
        ending.poll(END_DEADLINE_S * 1000)
    finally:
        os.close(fd)


def server_pid(folder: Path) -> int | None:
    """Return the process id of the server of a folder, if it runs."""
    with suppress(FileNotFoundError, ValueError):
        pid = int((folder / "pid").read_text())
        return pid if _serves(pid, folder) else None  # the number may be another's by now
    return None


def _serves(pid: int, folder: Path) -> bool:
    """Return whether a process was told to write its id into a folder."""
    with suppress(FileNotFoundError, ProcessLookupError):
        command = (_PROCESSES / f"{pid}/cmdline").read_bytes()
        return any(f"{flag}{folder}/pid\0".encode() in command for flag in ("file=", "-p\0"))
    return False


def _given(folder: Path) -> Server:
    with suppress(FileNotFoundError):
        told = json.loads((folder / _GIVEN).read_text())
        if told["version"] == 1:
            return Server(folder, tuple(told["arguments"]), told["files"])
    return Server(folder, ())


def _note(server: Server) -> None:
    for name in _given(server.folder).files.keys() - server.files.keys():
        (server.folder / name).unlink(missing_ok=True)
    told = {"version": 1, "arguments": server.arguments, "files": server.files}
    _write(server.folder / _GIVEN, json.dumps(told), 0o600)


def _stale_leases(server: Server) -> list[leases.Lease]:
    old, new = (one.files.get("hosts", "") for one in (_given(server.folder), server))
    return leases.stale_leases(server.folder, old, new)


def _write_files(server: Server) -> None:
    """Write a server's files. dnsmasq reads them as nobody; those of others may hold keys."""
    server.folder.mkdir(parents=True, exist_ok=True)
    for name, text in server.files.items():
        _write(server.folder / name, text, 0o644 if server.arguments[0] == "dnsmasq" else 0o600)


def _write(path: Path, text: str, mode: int) -> None:
    new = path.with_name(f"{path.name}.new")
    new.touch(mode)
    new.write_text(text)
    new.replace(path)
