"""A real cloud in processes of its own: started, watched, killed and always ended by its test."""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeVar

import trio

from atoll.data_folder import DataFolder
from atoll.supervisor.answer import ask
from atoll.supervisor.lock import holder
from atoll.world import real_world
from storage.data_folder import StorageFolder
from tests.cloud.shared_forks import (
    BUILD,
    IS_MEASURED,
    WITH_FORKS,
    ForkedCommand,
    can_fork,
    forks,
    run_forked,
)
from tests.cloud.told_secrets import secrets_in, told_secrets
from tests.sandbox.sandbox import die_with_parent
from tests.schedule import wait_for_compiler

ATOLL = [sys.executable, "-c", "from atoll.cli import main; main()"]
STORE = ("--services", "storage")
"""Flags of a cloud that makes no networks and servers on this host, as only a sandbox may."""
NATIVE_READS = os.environ.get("ATOLL_NATIVE_READS")
"""If set, the value of `s3.native_reads` for every cloud whose test does not choose one."""
PATIENCE_S = 30.0
LOOK_S, LOOK_S_MAX = 0.01, 0.1
"""Between two looks at what is waited for: each takes the processor from what is to happen."""
PAUSE_S_MAX = 1.0
"""After a condition that took long to evaluate."""
_EXCEPTION = re.compile(r"^[ |]*(([A-Za-z_][\w.]*): .*)", re.MULTILINE)

T = TypeVar("T")


def wait_for(condition: Callable[[], T | None], patience_s: float = PATIENCE_S) -> T:
    """Return the condition's first true value; fail when there is none for a long time."""
    began_s = time.monotonic()
    while (waited_s := time.monotonic() - began_s) < patience_s:
        if value := condition():
            return value
        took_s = time.monotonic() - began_s - waited_s  # much, if the condition runs a command
        time.sleep(max(LOOK_S, min(LOOK_S_MAX, waited_s / 20), min(PAUSE_S_MAX, 3 * took_s)))
    raise AssertionError("waited in vain")


def _error_in(traceback: str) -> str:
    """Return the type and message of a traceback's last exception that is not a group."""
    errors = [match[1] for match in _EXCEPTION.finditer(traceback) if "Group" not in match[2]]
    return errors[-1] if errors else traceback


def _inode(local_port: int, remote_port: int) -> str:
    """Return the number of a socket; 0 as long as nobody has accepted it."""
    ends = (f":{local_port:04X}", f":{remote_port:04X}")
    for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
        fields = line.split()
        if fields[1].endswith(ends[0]) and fields[2].endswith(ends[1]):
            return fields[9]
    return "0"


def _holders(link: str, pids: Mapping[str, int]) -> Iterator[str]:
    """Walk the names of the processes that have a socket."""
    for name, pid in pids.items():
        for path in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                if os.readlink(path) == link:
                    yield name


class RunningCloud:
    """A cloud below a temporary folder; none of its processes outlives `end`.

    Attributes:
        folder: the ground floor's part of the data folder.
        storage: the store's part.
        host: of the running cloud.
        port: of the running cloud.
        program: the `atoll` command; by default that of these sources.
        prefix: a command that runs what follows it somewhere else, such as in a network of its own.
        is_forked: whether its roles and commands fork from a process that all tests share, which
            saves most of their start. With a prefix, another program or its own roles they do not.
        starts: how often it was started.
        screen: what `atoll up` printed, all of it once it has ended.
        expected_errors: what the names of exceptions may begin with that it logs.
    """

    def __init__(self, data: Path) -> None:
        wait_for_compiler()
        self.folder = DataFolder(data)
        self.storage = StorageFolder(data)
        self.host = "127.0.0.1"
        self.port = 0
        self.program = ATOLL
        self.prefix: tuple[str, ...] = ()
        self.is_forked = True
        self.starts = 0
        self.screen = ""
        self.expected_errors: tuple[str, ...] = ("storage.model.errors.",)
        self._keys: set[str] = set()
        self._errors = data.with_name(data.name + ".stderr")
        self._process: subprocess.Popen[str] | ForkedCommand | None = None
        self._environment = {**os.environ, "ATOLL_DATA": str(data), **BUILD}

    # commands

    def atoll(self, *arguments: str, patience_s: float = 60) -> subprocess.CompletedProcess[str]:
        """Run an atoll command to its end."""
        command = [*self.program, *arguments]
        # A detached cloud would keep the fork server's command line, by which tests find it.
        if self._forks_commands() and "--detach" not in arguments:
            done = run_forked(command, self._environment, patience_s)
        else:
            done = subprocess.run(
                command,
                env=self._environment,
                capture_output=True,
                text=True,
                timeout=patience_s,
                check=False,
            )
        self._keys |= secrets_in(done.stdout)
        return done

    def _forks_commands(self) -> bool:
        return self.is_forked and self.program is ATOLL and can_fork(self._environment)

    def fleet(self) -> dict[str, Any]:
        """Return what `atoll status --json` says of all nodes."""
        fleet: dict[str, Any] = json.loads(self.atoll("status", "--json").stdout)["fleet"]
        return fleet

    def start(self, *flags: str) -> float:
        """Run `atoll up` in the foreground; return how many seconds it took to serve."""
        began_s = time.monotonic()
        assert self.try_to_start(*flags), self.errors[-4000:]
        return time.monotonic() - began_s

    def try_to_start(self, *flags: str) -> bool:
        """Run `atoll up` in the foreground; tell whether it serves.

        Unless a test wants services, it is the store alone.
        """
        self.launch(*flags)
        return self.comes_up()

    def launch(self, *flags: str) -> None:
        """Run `atoll up` in the foreground, and do not wait for it."""
        is_plain = {"--services", "--registry"}.isdisjoint(flags)
        services = STORE if is_plain else ()
        is_usual = not self.prefix and self.program is ATOLL and "--registry" not in flags
        if NATIVE_READS and self.program is ATOLL:
            flags = ("--set", f"s3.native_reads={NATIVE_READS}", *flags)
        program = WITH_FORKS + [str(forks())] if is_usual and self.is_forked else self.program
        command = [*self.prefix, *program, "up", "--listen", f"{self.host}:0", *services, *flags]
        with self._errors.open("ab") as errors:
            if is_usual and self._forks_commands():
                self._process = ForkedCommand(command, self._environment, stderr=errors)
                return
            self._process = subprocess.Popen(
                command,
                env=self._environment,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
                start_new_session=True,
                preexec_fn=die_with_parent,
            )

    def comes_up(self) -> bool:
        """Wait until the cloud that was launched serves, or ends; tell whether it serves."""
        assert self._process is not None
        assert self._process.stdout is not None
        self.screen = ""
        for line in self._process.stdout:  # printed when the cloud is up
            self.screen += line
            if line.startswith("S3 "):
                self.starts += 1
                self.port = int(line.rpartition(":")[2])
                return True
        return False

    def stop(self, sign: signal.Signals = signal.SIGTERM) -> int:
        """Ask the cloud to stop; return its exit code once it has."""
        self.signal(sign)
        return self.wait()

    def signal(self, sign: signal.Signals) -> None:
        """Send a signal to the supervisor."""
        assert self._process is not None
        self._process.send_signal(sign)

    @property
    def supervisor_pid(self) -> int:
        """The supervisor's process id."""
        assert self._process is not None
        return self._process.pid

    def restart(self, *flags: str) -> None:
        """Stop the cloud in an orderly way and start it again."""
        assert self.stop() == 0
        self.start(*flags)

    def kill_supervisor(self) -> None:
        """End the supervisor without warning; its roles notice and stop by themselves."""
        assert self._process is not None
        self._process.kill()
        self.wait()

    def end(self) -> None:
        """Leave no process behind, whatever happened, and no secret in any log."""
        if self._process is not None:
            if IS_MEASURED:  # a killed process saves no coverage
                self._process.terminate()
                with suppress(subprocess.TimeoutExpired):
                    self._process.wait(PATIENCE_S)
            self._process.kill()
            self.wait()
        for pid in (holder(self.folder.lock), *self.role_pids()):
            if pid is not None:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        wait_for(lambda: not self.role_pids())
        logged = self.errors + self.screen
        assert list(told_secrets(self.folder.root, logged, self._keys)) == []

    def wait(self) -> int:
        """Return the supervisor's exit code once it has ended."""
        assert self._process is not None
        exit_code = self._process.wait(timeout=60)
        if self._process.stdout is not None and not self._process.stdout.closed:
            self.screen += self._process.stdout.read()
            self._process.stdout.close()
        return exit_code

    # what it says of itself

    @property
    def errors(self) -> str:
        """All that it logged, over all starts."""
        return self._errors.read_text() if self._errors.exists() else ""

    def events(self) -> Iterator[dict[str, Any]]:
        """Walk what was logged; a line that is no JSON comes from Python itself."""
        for line in self.errors.splitlines():
            yield json.loads(line) if line.startswith("{") else {"event": line, "exception": line}

    def surprises(self) -> list[str]:
        """Return the errors that were logged and are not expected, with their messages."""
        errors = [_error_in(event["exception"]) for event in self.events() if "exception" in event]
        return [error for error in errors if not error.startswith(self.expected_errors)]

    def status(self) -> dict[str, Any]:
        """Return what `atoll status --json` would say."""
        return trio.run(ask, real_world().network, self.folder.socket, "status")

    def role(self, name: str) -> dict[str, Any]:
        """Return the status of one role instance."""
        return next(role for role in self.status()["roles"] if role["name"] == name)

    def pid(self, name: str) -> int:
        """Return the process of a role instance, waiting for it between two lives."""
        return wait_for(lambda: self._pid_now(name))

    def _pid_now(self, name: str) -> int | None:
        pid: int | None = self.role(name)["pid"]
        return pid

    def role_pids(self) -> list[int]:
        """Return the role processes that live, their supervisor's own knowledge aside."""
        held = map(holder, self.folder.role_locks.glob("*.lock"))
        return [pid for pid in held if pid is not None]

    def kill(self, name: str) -> None:
        """End a role's process without warning; its connections are closed when this returns."""
        pid = self.pid(name)
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
        wait_for(lambda: self._pid_now(name) != pid)

    def server_of(self, client_port: int, pids: Mapping[str, int]) -> str:
        """Return which of several processes accepted a connection to the cloud."""

        def find() -> str | None:
            link = f"socket:[{_inode(self.port, client_port)}]"
            return next(_holders(link, pids), None)

        return wait_for(find)

    def wait_until_running(self) -> None:
        """Wait until every role has a process that is ready."""
        wait_for(lambda: all(role["phase"] == "running" for role in self.status()["roles"]))

    def credentials(self) -> dict[str, str]:
        """Return the variables of credentials.env."""
        words = shlex.split(self.storage.credentials.read_text())
        pairs = (word.partition("=") for word in words if "=" in word)
        return {name: value for name, _, value in pairs}

    def payload_files(self, device: int = 0) -> set[str]:
        """Return the names of all payload files of a device, including those in packs."""
        root = self.storage.device(device)
        names = {path.name for path in root.glob("payload/??/*")}
        if any(root.glob("payload/packs/*")):
            command = [sys.executable, "-P", Path(__file__).with_name("packed_files.py"), root]
            names.update(subprocess.check_output(command, text=True).split())
        return names
