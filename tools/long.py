"""Runs the long tests part by part, on a frozen copy of one commit; `make test-long` calls it.

A part is a script of tools/long/ or a file with long tests. Arguments select tests as pytest's do.
docs/dev/testing.md describes the environment variables COMMIT, JOBS and SANDBOX.
"""

import fcntl
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from pathlib import Path
from tempfile import mkdtemp
from xml.etree import ElementTree

from tools.long_inputs import RESULTS, Inputs
from tools.long_results import Record, Result, table

LOGS = Path("build/long")
COPY = LOGS.absolute() / "checkout"
"""It stays between runs, with all that has been installed in it."""
IN_COPY = ("env", f"--chdir={COPY}")
PYTEST = (f"{COPY}/.venv/bin/python", "-m", "pytest", "-m", "long or hypothesis")
"""`make test` gives Hypothesis tests only a part of their examples."""
ONLINE = ("tests/hosts/", "tests/project/test_site.py")
"""These tests download packages; they use SANDBOX themselves, for the steps that start a cloud."""
PART_DEADLINE_S = 9 * 3600
"""Above the longest deadline of a sandbox, which reports its tests one by one."""
STOP_DEADLINE_S = 60
EXIT_REFUSED = 2


def git(*arguments: str | Path) -> str:
    """Run git, and return its output."""
    return subprocess.check_output(["git", *arguments], text=True).strip()


def resolve(name: str) -> str:
    """Return the id of a commit; empty if this clone lacks it."""
    with suppress(subprocess.CalledProcessError):
        return git("rev-parse", "--quiet", "--verify", "--end-of-options", f"{name}^{{commit}}")
    return ""


def choose_commit(unfinished: str) -> str:
    """Return the commit to test: the requested one, or that of an unfinished run, or HEAD.

    Raises:
        ValueError: the requested commit does not exist.
    """
    requested = os.environ.get("COMMIT")
    if unfinished and not requested:
        if resolve(unfinished):
            print(f"long: resuming the run of {unfinished[:8]}; COMMIT=HEAD starts a new one")
            return unfinished
        print(f"long: this clone lacks {unfinished[:8]}, the commit of the unfinished run")
    if not (commit := resolve(requested or "HEAD")):
        raise ValueError(f"{requested or 'HEAD'} is not a commit")
    has_changes = git("status", "--porcelain", "--", f":!{RESULTS}")
    print(f"long: testing {commit[:8]}{', without your uncommitted changes' * bool(has_changes)}")
    return commit


def freeze(commit: str) -> None:
    """Give `COPY` the files of a commit. Ignored files stay, so only what changed is rebuilt."""
    if not (COPY / ".git").exists():  # --force: after `make clean`, git still knows the folder
        git("worktree", "add", "--quiet", "--force", "--detach", COPY, commit)
    git("-C", COPY, "checkout", "--quiet", "--force", "--detach", commit)
    git("-C", COPY, "clean", "--quiet", "--force", "-d")
    # An activated environment would lead the tests back to the working tree.
    os.environ["PATH"] = os.environ["PATH"].replace(f"{Path.cwd()}/.venv/", f"{COPY}/.venv/")


class Run:
    """One run at one commit.

    Attributes:
        results: by part; None until the part has run.
    """

    def __init__(self, commit: str, record: Record) -> None:
        self.results: dict[str, Result | None] = {}
        self._commit = commit
        self._record = record
        self._processes: set[subprocess.Popen[bytes]] = set()

    def prepare(self) -> bool:
        """Build the copy, and install the tests' tools; return whether tests can run."""
        if not self._run_step("make prepare-long", "make", "prepare-long"):
            return False
        # These run every time: they install what the machine lacks, and return at once otherwise.
        for script in sorted(COPY.glob("tools/long/*.sh")):
            self._run_step(str(script.relative_to(COPY)), str(script))
        return True

    def collect(self, arguments: list[str]) -> dict[str, list[str]]:
        """Return the ids of the selected tests by file."""
        self._run_step("collection", *PYTEST, "--collect-only", *arguments, "--verbosity=-1")
        files = defaultdict(list)
        for test in (LOGS / "collection.log").read_text().partition("\n\n")[0].splitlines():
            if "::" in test:
                files[test.partition("::")[0]].append(test)
        return files

    def test(self, files: dict[str, list[str]], jobs: int, *, are_whole: bool) -> None:
        """Run the tests that have not passed yet. Only results of whole files are recorded."""
        inputs, stored = Inputs(self._commit), self._record.parts
        digests = {name: inputs.digest(name) for name in files}
        valid = {name for name in files if name in stored and stored[name].inputs == digests[name]}
        passed = {name: stored[name] for name in valid if stored[name].has_passed}
        self.results |= {name: passed.get(name) for name in files}
        # A test may have skipped for want of something that this machine has.
        tests = files | {name: _skipped(files[name], passed[name]) for name in passed}
        pending = [name for name in files if tests[name]]
        if jobs > 1:  # the longest first, so that none runs alone at the end
            pending.sort(key=lambda name: -stored[name].seconds if name in stored else 0)
        pending.sort(key=valid.__contains__)  # known failures must not hold up a resumed run
        pool = ThreadPoolExecutor(jobs)
        try:
            running = {
                pool.submit(self._run_tests, name, tests[name], digests[name]): name
                for name in pending
            }
            for future in as_completed(running):
                name, result = running[future], future.result()
                self.results[name] = passed[name].after(result) if name in passed else result
                if are_whole:
                    stored[name] = self.results[name]
                    self._record.save()
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
            self._interrupt()

    def _interrupt(self) -> None:
        """Stop the running parts as Ctrl-C does, so that their fixtures clean up."""
        processes = list(self._processes)
        for process in processes:
            _signal(process, signal.SIGINT)
        for process in processes:
            with suppress(subprocess.TimeoutExpired):
                process.wait(STOP_DEADLINE_S)
            _signal(process, signal.SIGKILL)

    def _run_step(self, part: str, *command: str) -> bool:
        has_passed, seconds = self._run(part, *IN_COPY, *command)
        self.results[part] = Result(self._commit, has_passed, seconds)
        return has_passed

    def _run_tests(self, part: str, tests: list[str], digest: str) -> Result:
        """Run the tests of one file. Their temporary files are kept only if one of them fails."""
        folder = Path(mkdtemp(prefix="long-"))
        report = folder / "junit.xml"
        options = ("-v", "-rfEs", "--require-installed", f"--junitxml={report}")
        sandbox = [] if part.startswith(ONLINE) else shlex.split(os.environ.get("SANDBOX", ""))
        # In pytest's default folder, the parts that start later would delete them.
        environment = (*IN_COPY, f"PYTEST_DEBUG_TEMPROOT={folder}")
        command = (*sandbox, *environment, *PYTEST, *options, *tests)
        has_passed, seconds = self._run(part, *command, report=report)
        skips = ".//skipped[@type='pytest.skip']/.."
        cases = ElementTree.parse(report).findall(skips) if report.exists() else []  # noqa: S314
        skipped = [case.attrib["name"] for case in cases]
        if has_passed:
            shutil.rmtree(folder, ignore_errors=True)
        else:
            print(f"the files of {part} are in {folder}", flush=True)
        return Result(self._commit, has_passed, seconds, digest, skipped)

    def _run(self, part: str, *command: str, report: Path | None = None) -> tuple[bool, int]:
        """Return whether a command succeeds and writes its report, and the seconds it takes."""
        path = LOGS / f"{part.replace(' ', '-')}.log"
        path.parent.mkdir(parents=True, exist_ok=True)
        start_s = time.monotonic()
        with path.open("w") as log:
            try:
                # Tests get a process group, which `_interrupt` stops. Steps keep the terminal's,
                # because sudo may ask for a password.
                with subprocess.Popen(
                    command, stdout=log, stderr=log, start_new_session=report is not None
                ) as process:
                    status = self._wait(process)
            except (subprocess.TimeoutExpired, OSError) as error:
                print(f"long: {error}", file=log)
                status = 1
            if report and not report.exists():
                print(f"long: {report} is missing; does SANDBOX share /tmp?", file=log)
                status = 1
        seconds = round(time.monotonic() - start_s)
        print(f"{f'FAILED, see {path}' if status else f'passed {part}'} ({seconds} s)", flush=True)
        return status == 0, seconds

    def _wait(self, process: subprocess.Popen[bytes]) -> int:
        self._processes.add(process)
        try:
            return process.wait(PART_DEADLINE_S)
        finally:
            self._processes.discard(process)
            if process.returncode is None:
                _signal(process, signal.SIGKILL)
                process.kill()


def _skipped(tests: list[str], result: Result) -> list[str]:
    """Return the ids of those tests that a result lists as skipped."""
    return [test for test in tests if test.endswith(tuple(f"::{name}" for name in result.skipped))]


def _signal(process: subprocess.Popen[bytes], number: int) -> None:
    """Send a signal to the process group that a process leads, if there is one."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, number)


def run_parts(commit: str, record: Record, arguments: list[str], jobs: int) -> bool:
    """Run and print the table, also if interrupted; return whether every part has passed."""
    run, is_resumed = Run(commit, record), record.unfinished == commit
    if not arguments:
        record.unfinished = commit
        record.save()
    is_finished = False
    with suppress(KeyboardInterrupt):
        freeze(commit)
        files = run.collect(arguments) if run.prepare() else {}
        run.test(files, jobs, are_whole=all((COPY / name).exists() for name in arguments))
        is_finished = True
        # A build that fails on this machine must not end a run that has hours of results.
        if not arguments and (files or not is_resumed):
            record.unfinished = ""
            record.parts = {
                name: result for name, result in record.parts.items() if (COPY / name).exists()
            }
            record.save()
        if (head := resolve("HEAD")) != commit:
            here, there = Inputs(head), Inputs(commit)
            changed = sum(here.digest(name) != there.digest(name) for name in files)
            print(f"long: HEAD has changed the inputs of {changed} of {len(files)} test files")
    print(f"\n{table(run.results)}")
    if not is_finished:
        print(f"long: interrupted; to resume on another machine, commit {RESULTS}")
    return is_finished and all(one and one.has_passed for one in run.results.values())


def main(arguments: list[str]) -> int:
    """Run the parts that have no valid result; return the exit status."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number == signal.SIGINT or signal.getsignal(number) != signal.SIG_IGN:  # nohup
            signal.signal(number, signal.default_int_handler)
    # Hooks inherit these, and with them `freeze` would reset the user's own files and index.
    for name in ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"):
        os.environ.pop(name, None)
    LOGS.mkdir(parents=True, exist_ok=True)
    with (LOGS / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            jobs, record = os.environ.get("JOBS") or "1", Record.load()
            if not jobs.isdecimal() or int(jobs) < 1:
                raise ValueError(f"JOBS={jobs} is not a positive number")
            commit = choose_commit("" if arguments else record.unfinished)
        except BlockingIOError:
            print(f"long: another run is using {COPY}", file=sys.stderr)
            return EXIT_REFUSED
        except ValueError as error:
            print(f"long: {error}", file=sys.stderr)
            return EXIT_REFUSED
        return int(not run_parts(commit, record, arguments, int(jobs)))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
