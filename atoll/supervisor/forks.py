"""Starts role processes by forking a process that has already imported the store.

A cloud consists of many processes with the same modules. If these are imported only once, all
share their memory, and four nodes start about as fast as one. The process that forks has a
single thread and opens nothing of the store, so its children start in a clean state.

Each request has its own connection, and carries the descriptors that it names. The answers are the
process id and, when the process has ended, its exit code.
"""

from __future__ import annotations

import array
import gc
import json
import os
import selectors
import signal
import socket
import sys
import traceback
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from subprocess import PIPE
from typing import NoReturn

import trio

from atoll import linux, role
from atoll.large_pages import use_large_pages
from atoll.registry import USERS, load, load_registry
from atoll.supervisor.log_file import STANDARD_STREAMS
from atoll.world import Disk, unix_address
from atoll.world.real import disk_error

PARTING_S_MAX = 5.0
"""A child gets so long to close the server's sockets: who kills a role shuts down all it has."""
REQUEST_SIZE_BYTES_MAX = 64 * 1024
DESCRIPTORS_MAX = 64
BACKLOG = 256
EXIT_UNKNOWN = 1
_LARGE_PAGES = "large-pages"
_OF_SERVICES = frozenset(("control", "follower", "forwarder", "net", "compute", "volume"))
"""These import their modules themselves, so that the store does not wait for them."""
_PRELOADED = ("atoll.supervisor.start:supervise", "prometheus_client.values:MultiProcessValue")


class ForkedProcess:
    """A process that another one forked for us.

    It has the methods of `trio.Process` that a supervisor needs.

    Attributes:
        pid: its process id.
    """

    def __init__(self, pid: int, connection: trio.socket.SocketType) -> None:
        self.pid = pid
        self._connection = connection
        self._pidfd = linux.pidfd_open(pid)
        self._exit_code: int | None = None

    async def wait(self) -> int:
        """Return the exit code, negative for a signal, once it has ended.

        On cancel: it keeps running.
        """
        if self._exit_code is None:
            await trio.lowlevel.wait_readable(self._pidfd)
            data = await self._connection.recv(REQUEST_SIZE_BYTES_MAX)
            self._exit_code = json.loads(data) if data else EXIT_UNKNOWN
            self._connection.close()
            os.close(self._pidfd)
        return self._exit_code

    def kill(self) -> None:
        """Kill it. This has no effect if it has ended."""
        if self._exit_code is None:
            try:
                linux.pidfd_send_signal(self._pidfd, signal.SIGKILL)
            except ProcessLookupError:
                return


async def fork(path: Path, spec: role.LaunchSpec) -> ForkedProcess:
    """Start a role process by fork.

    Args:
        path: path of the socket that accepts requests.
        spec: the role process to start.

    Raises:
        OSError: no process accepts requests there.
    """
    connection = trio.socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    try:
        with unix_address(path) as address:
            await connection.connect(address)
        own = (*STANDARD_STREAMS, spec.config_fd, spec.channel_fd, *spec.socket_fds)
        descriptors = array.array("i", own)
        rights = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, descriptors)]
        await connection.sendmsg([json.dumps(spec.arguments()).encode()], rights)
        data = await connection.recv(REQUEST_SIZE_BYTES_MAX)
        if not data:
            raise ConnectionResetError("the process was not forked")
        return ForkedProcess(json.loads(data), connection)
    except BaseException:
        connection.close()
        raise


class ForkedServer:
    """The process that forks roles, itself forked from the supervisor so that they share memory.

    Create it before the event loop, any thread and any lock on the data folder. It ends with the
    supervisor. Its children show the supervisor's command line.
    """

    def __init__(self, registry: str, *, large_pages: bool) -> None:
        known = load_registry(registry)
        for path in (*known.BOOTSTRAP, *known.CONFIG_SECTIONS.values()):
            load(path)
        _preload(registry, large_pages=large_pages)
        sys.stdout.flush()
        self._channel, theirs = socket.socketpair()
        self._pid = os.fork()
        if not self._pid:
            _serve_forked(theirs)
        theirs.close()

    def listen(self, listener: socket.socket) -> None:
        """Have it accept requests on a socket."""
        socket.send_fds(self._channel, [b"\0"], [listener.fileno()])

    def kill(self) -> None:
        """Kill it. Its id cannot be reused before `wait`."""
        self._channel.close()
        os.kill(self._pid, signal.SIGKILL)

    async def wait(self) -> None:
        """Wait until it has ended."""
        await trio.to_thread.run_sync(os.waitpid, self._pid, 0, abandon_on_cancel=True)


def _serve_forked(channel: socket.socket) -> NoReturn:
    try:
        os.setpgid(0, 0)
        os.dup2(channel.fileno(), 0)
        channel.close()
        os.closerange(max(STANDARD_STREAMS) + 1, os.sysconf("SC_OPEN_MAX"))
        with socket.socket(fileno=os.dup(0)) as supervisor:
            _, descriptors, _, _ = socket.recv_fds(supervisor, 1, 1)
        if descriptors:  # otherwise the supervisor has failed to start
            _Forks(socket.socket(fileno=descriptors[0])).run()
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(0)


@asynccontextmanager
async def forking(
    path: Path,
    registry: str,
    disk: Disk,
    *,
    large_pages: bool = False,
    server: ForkedServer | None = None,
) -> AsyncIterator[Path]:
    """Accept requests while the context is open; yield the socket's path. Early requests wait.

    Args:
        registry: the module that names the roles.
        disk: removes a socket left from an earlier run.
        large_pages: whether the interpreter's code is moved to large pages, which all forked
            processes share.
        server: accepts the requests; by default a new program does.
    """
    disk.unlink(path)
    options = [_LARGE_PAGES] if large_pages else []
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with listener:
        try:
            with unix_address(path) as address:
                listener.bind(address)
        except OSError as error:  # the first socket of a start; some file systems have none
            raise disk_error("create a Unix socket in the file system at", path, error) from error
        listener.listen(BACKLOG)
        if server is not None:
            server.listen(listener)
        process = server or await trio.lowlevel.open_process(
            [sys.executable, "-P", "-m", __name__, registry, str(listener.fileno()), *options],
            stdin=PIPE,
            pass_fds=(listener.fileno(),),
            process_group=0,
        )
    try:
        yield path
    finally:
        process.kill()  # its children have ended, or end by themselves
        with trio.CancelScope(shield=True, deadline=trio.current_time() + 1):
            await process.wait()


class _Forks:
    """Accepts requests until its standard input ends, which means that its starter is gone."""

    def __init__(self, listener: socket.socket) -> None:
        self._listener = listener
        self._requesters: dict[int, socket.socket] = {}
        self._woken, waker = socket.socketpair()
        for sock in (self._woken, waker):
            sock.setblocking(False)
        self._waker = waker
        self._selector = selectors.DefaultSelector()
        for source in (listener, self._woken, sys.stdin):
            self._selector.register(source, selectors.EVENT_READ)

    def run(self) -> None:
        signal.signal(signal.SIGCHLD, lambda *_: None)  # needed for the wakeup descriptor
        signal.signal(signal.SIGHUP, signal.SIG_IGN)  # SIGHUP is meant for the supervisor
        signal.set_wakeup_fd(self._waker.fileno(), warn_on_full_buffer=False)
        while True:
            ready = [key.fileobj for key, _ in self._selector.select()]
            if sys.stdin in ready:
                signal.set_wakeup_fd(-1)  # no more wakeups: its children end now, too
                return
            if self._woken in ready:
                self._woken.recv(4096)
                self._report_exits()
            if self._listener in ready:
                self._accept_request()

    def _accept_request(self) -> None:
        requester, _ = self._listener.accept()
        data, descriptors, _, _ = socket.recv_fds(
            requester, REQUEST_SIZE_BYTES_MAX, DESCRIPTORS_MAX
        )
        if not data:
            requester.close()  # the requester gave up
            return
        ours, theirs = socket.socketpair()
        pid = os.fork()
        if not pid:
            for sock in (requester, self._listener, *self._requesters.values(), ours, theirs):
                sock.close()
            self._become(json.loads(data), descriptors)
        theirs.close()
        ours.settimeout(PARTING_S_MAX)
        with ours, suppress(TimeoutError):  # a child that is stopped must not hold up all others
            ours.recv(1)
        for descriptor in descriptors:
            os.close(descriptor)
        self._requesters[pid] = requester
        _send_number(requester, pid)

    def _become(self, arguments: list[str], descriptors: list[int]) -> None:
        """Run the role in this process, until it ends."""
        exit_code = role.EXIT_CRASHED
        try:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            os.setpgid(0, 0)
            self._selector.close()
            for sock in (self._woken, self._waker):
                sock.close()
            with Path(os.devnull).open("rb") as nothing:
                os.dup2(nothing.fileno(), 0)
            for stream in STANDARD_STREAMS:  # the asker's, which may log elsewhere by now
                os.dup2(descriptors.pop(0), stream)
            config_fd, channel_fd, *socket_fds = descriptors
            spec = replace(
                role.LaunchSpec.parse(arguments),
                config_fd=config_fd,
                channel_fd=channel_fd,
                socket_fds=tuple(socket_fds),
            )
            exit_code = role.main(spec.arguments())
            sys.stdout.flush()
            sys.stderr.flush()
        finally:
            os._exit(exit_code)

    def _report_exits(self) -> None:
        """Report the exit code of each process that has ended."""
        while self._requesters:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if not pid:
                return
            requester = self._requesters.pop(pid)
            _send_number(requester, os.waitstatus_to_exitcode(status))
            requester.close()


def _send_number(requester: socket.socket, number: int) -> None:
    try:
        requester.send(json.dumps(number).encode())
    except (BrokenPipeError, ConnectionResetError):
        return  # the asker is gone


def _preload(registry: str, *, large_pages: bool) -> None:
    """Import the store's roles."""
    if large_pages:
        use_large_pages()
    known = load_registry(registry)
    roles = [path for name, path in known.ROLES.items() if name not in _OF_SERVICES]
    for path in (*roles, *USERS, *_PRELOADED):
        load(path)
    gc.collect()
    gc.freeze()


def main(registry: str, listener_fd: int, *options: str) -> None:
    """Import the store's roles, then accept requests."""
    _preload(registry, large_pages=_LARGE_PAGES in options)
    _Forks(socket.socket(fileno=listener_fd)).run()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), *sys.argv[3:])
