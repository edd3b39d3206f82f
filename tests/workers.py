"""Runs tests in processes that are forked after the collection, which takes twenty seconds.

With `--workers N`, each of N processes runs one file at a time, and the tests marked `timing` run
alone at the end. With or without it, the `sandbox` tests of each file get a new process.
"""

import atexit
import multiprocessing
import os
import tempfile
from collections import defaultdict, deque
from collections.abc import Iterable
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import zip_longest
from multiprocessing.connection import Connection, wait
from pathlib import Path

import pytest

from tests.sandbox.sandbox import INSIDE, call_in_sandbox, die_with_parent
from tests.schedule import wait_for_compiler

TOGETHER = ("tests/project/",)
"""Folders whose files share something expensive, such as the parsed sources."""
SANDBOX_DEADLINE_S = 600
LONG_SANDBOX_DEADLINE_S = 1800
STOP_DEADLINE_S = 60

Batch = list[pytest.Item]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--workers",
        type=int,
        default=0,
        metavar="N",
        help="run N test files at once, and then the tests marked timing alone",
    )


def pytest_runtestloop(session: pytest.Session) -> bool | None:
    count = session.config.getoption("workers")
    if session.testsfailed or session.config.getoption("collectonly"):
        return None
    if not count and not any(map(_needs_sandbox, session.items)):
        return None
    forked, alone, here = [], [], []
    for item in session.items:
        if not count:
            (forked if _needs_sandbox(item) else here).append(item)
        else:
            (alone if item.get_closest_marker("timing") else forked).append(item)
    # All forks come first, so that no process inherits the threads or fixtures of a test.
    _run_in_workers(session, forked, max(count, 1))
    _run_in_workers(session, alone, 1)
    _run_here(here, last=None)
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Protect the host's network if another plug-in runs the tests."""
    if _needs_sandbox(item):
        pytest.fail("this test is not in a sandbox; run tests in parallel with --workers")


def _needs_sandbox(item: pytest.Item) -> bool:
    return item.get_closest_marker("sandbox") is not None and INSIDE not in os.environ


def _batches(items: Iterable[pytest.Item]) -> deque[Batch]:
    batches = defaultdict(list)
    for item in items:
        folder = next(filter(item.nodeid.startswith, TOGETHER), None)
        batches[folder or item.path, _needs_sandbox(item)].append(item)
    return deque(batches.values())


def _run_here(items: Batch, last: pytest.Session | None) -> None:
    """Run tests in this process. If `last` is the session, its fixtures are not torn down."""
    for item, following in zip_longest(items, items[1:], fillvalue=last):
        _stop_if_requested(item.session)
        item.config.hook.pytest_runtest_protocol(item=item, nextitem=following)


def _stop_if_requested(session: pytest.Session) -> None:
    if session.shouldfail:
        raise session.Failed(session.shouldfail)
    if session.shouldstop:
        raise session.Interrupted(session.shouldstop)


def _run_in_workers(session: pytest.Session, items: Batch, count: int) -> None:
    pending, idle, busy = _batches(items), [], {}
    with ExitStack() as workers:
        while pending or busy:
            while pending and len(busy) < count:
                batch = pending.popleft()
                if idle and not _needs_sandbox(batch[0]):
                    worker = idle.pop()
                else:
                    worker = workers.enter_context(closing(_Worker(batch[0])))
                worker.start(batch)
                busy[worker.connection] = worker
            for connection in wait(busy):
                if not busy[connection].receive():
                    worker = busy.pop(connection)
                    if worker.is_reusable and pending:
                        idle.append(worker)
                    else:
                        worker.close()
            _stop_if_requested(session)


class _Worker:
    """The parent's view of a forked process that runs batches of tests."""

    def __init__(self, first: pytest.Item) -> None:
        self.is_reusable = not _needs_sandbox(first)
        self.connection, theirs = multiprocessing.Pipe()
        self._last = first
        self._unfinished: deque[pytest.Item] = deque()
        folder = first.config._tmp_path_factory.mktemp("w")
        self._process = multiprocessing.get_context("fork").Process(
            target=_work, args=(first, theirs, folder)
        )
        self._process.start()
        theirs.close()

    def start(self, batch: Batch) -> None:
        self._unfinished += batch
        with suppress(ConnectionError):  # `receive` reports it
            self.connection.send(list(map(id, batch)))

    def receive(self) -> bool:
        """Pass the process's next message to pytest; tell whether more will follow."""
        item = self._last = self._unfinished[0]
        hook = item.config.hook
        try:
            event, data = self.connection.recv()
        except (EOFError, ConnectionError):
            self.is_reusable = False
            for lost in self._unfinished:
                _fail(lost, "call", "the worker ended before this test did")
            return False
        if event == "start":
            hook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        elif event == "report":
            report = hook.pytest_report_from_serializable(config=item.config, data=data)
            hook.pytest_runtest_logreport(report=report)
        else:
            hook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
            self._unfinished.popleft()
        return bool(self._unfinished)

    def close(self) -> None:
        """Let the process tear down its fixtures, and wait until it has ended."""
        if self.connection.closed:
            return
        with suppress(ConnectionError):
            self.connection.send(None)
        self._process.join(STOP_DEADLINE_S)
        self._process.kill()
        self._process.join()
        self.connection.close()
        if self._process.exitcode and not self._unfinished:
            code = self._process.exitcode
            _fail(self._last, "teardown", f"the worker exited with {code} after this test")


def _fail(item: pytest.Item, when: str, message: str) -> None:
    message += "; see the standard error output"
    report = pytest.TestReport(item.nodeid, item.location, {}, "failed", message, when)
    item.config.hook.pytest_runtest_logreport(report=report)


def _work(first: pytest.Item, connection: Connection, folder: Path) -> None:
    """Be the forked process."""
    die_with_parent()
    serve = partial(_serve, first.session, connection, folder)
    if not _needs_sandbox(first):
        return serve()
    wait_for_compiler()  # outside of the deadline
    usual_s = LONG_SANDBOX_DEADLINE_S if first.get_closest_marker("long") else SANDBOX_DEADLINE_S
    deadline_s = first.get_closest_marker("sandbox").kwargs.get("deadline_s", usual_s)
    return call_in_sandbox(serve, deadline_s)


def _serve(session: pytest.Session, connection: Connection, folder: Path) -> None:
    items = {id(item): item for item in session.items}
    session.config._tmp_path_factory._basetemp = folder
    session.config.pluginmanager.register(_Forwarder(session.config, connection))
    _separate_output(session.config)
    atexit._clear()  # these are the parent's
    with ExitStack() as at_end:
        at_end.callback(atexit._run_exitfuncs)
        at_end.callback(session._setupstate.teardown_exact, None)
        with suppress(KeyboardInterrupt, session.Failed):  # the parent stops for the same reason
            while batch := connection.recv():
                _run_here([items[key] for key in batch], last=session)


def _separate_output(config: pytest.Config) -> None:
    """Leave the terminal to the parent, and capture into files that no other process uses."""
    config.get_terminal_writer()._file = open(os.devnull, "w", encoding="utf-8")  # noqa: SIM115
    if config.getoption("capture") == "fd":
        # Modules may have kept `sys.stderr` during the collection, so the objects must stay.
        captures = config.pluginmanager.get_plugin("capturemanager")._global_capturing
        for capture in (captures.out, captures.err):
            with tempfile.TemporaryFile() as own:
                os.dup2(own.fileno(), capture.tmpfile.fileno(), inheritable=False)


class _Forwarder:
    """Sends a worker's events to the parent."""

    def __init__(self, config: pytest.Config, connection: Connection) -> None:
        self._config = config
        self._connection = connection

    def pytest_runtest_logstart(self) -> None:
        self._connection.send(("start", None))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        data = self._config.hook.pytest_report_to_serializable(config=self._config, report=report)
        self._connection.send(("report", data))

    def pytest_runtest_logfinish(self) -> None:
        if self._connection.poll():  # only a request to stop can arrive during a batch
            raise KeyboardInterrupt
        self._connection.send(("finish", None))
