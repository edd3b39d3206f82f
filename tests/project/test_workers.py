"""Forked workers report every test once, and no crash or interruption passes for a success."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cloud.running_cloud import wait_for
from tests.schedule import ROOT

pytestmark = pytest.mark.process
AS_ROOT = [pytest.mark.root, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

HEAD = """
import atexit, os, signal, socket, sys, time, warnings
from pathlib import Path
import pytest

def meet(mine, other):
    Path(mine).touch()
    while not Path(other).exists():
        time.sleep(0.01)

def log(word):
    with open("log", "a") as file:
        print(word, file=file)
"""
CONFTEST = """
signal.signal(signal.SIGINT, signal.default_int_handler)  # background jobs ignore it
sys.modules["tests.workers"].wait_for_compiler = lambda: None  # the outer run may be compiling

@pytest.fixture(scope="session")
def shared():
    log("setup")
    atexit.register(log, "exit")
    yield
    log("teardown")
    assert not Path("break").exists()
"""


def start(folder, *options, **files):
    (folder / "pytest.ini").write_text("[pytest]\nfilterwarnings=error\nmarkers=timing\n sandbox")
    (folder / "conftest.py").write_text(HEAD + CONFTEST)
    for name, text in files.items():
        (folder / f"test_{name}.py").write_text(HEAD + text)
    environment = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.Popen(
        [sys.executable, "-m", "pytest", "-q", "-rA", "-p", "tests.workers", *options],
        cwd=folder,
        env=environment | {"PATH": os.environ["PATH"], "TMPDIR": str(folder)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        process_group=0,
    )


def finish(process):
    """Return the exit status, the output, and the outcomes, such as "PASSED a"."""
    try:
        output = process.communicate(timeout=60)[0]
    finally:
        process.kill()
    lines = (line.split() for line in output.partition("short test summary")[2].splitlines())
    outcomes = [f"{w[0]} {w[1].partition('::test_')[2]}" for w in lines if "::" in "".join(w[1:2])]
    return process.returncode, output, sorted(outcomes)


def logged(folder):
    return (folder / "log").read_text().split()


def test_files_run_at_once_with_their_own_output_and_timing_tests_run_last(tmp_path):
    a = """
@pytest.mark.timing
def test_alone(): log("alone")
def test_a(shared): print("from" + "-a"); meet("a", "b"); assert 1 + 1 == 3
"""
    b = 'def test_b(shared): print("from" + "-b"); meet("b", "a"); warnings.warn("careful")'
    status, output, outcomes = finish(start(tmp_path, "--workers=2", a=a, b=b))
    assert (status, outcomes) == (1, ["FAILED a", "FAILED b", "PASSED alone"])
    assert "assert (1 + 1) == 3" in output
    for failure in output.split("__ test_")[1:3]:
        assert [f"from-{failure[0]}"] == [word for word in failure.split() if word[:5] == "from-"]
    assert logged(tmp_path)[-1] == "alone"
    assert logged(tmp_path).count("exit") == 2


def test_a_session_fixture_serves_several_files_and_may_fail_at_the_end(tmp_path):
    (tmp_path / "break").touch()
    files = {name: f"def test_{name}(shared): ..." for name in "ab"}
    status, _, outcomes = finish(start(tmp_path, "--workers=1", **files))
    assert (status, outcomes) == (1, ["ERROR b", "PASSED a", "PASSED b"])
    assert logged(tmp_path) == ["setup", "teardown", "exit"]


def test_a_crash_fails_the_rest_of_its_file_and_no_other(tmp_path):
    a = "def test_before(): ...\ndef test_crash(): os._exit(0)\ndef test_after(): ..."
    status, _, outcomes = finish(start(tmp_path, "--workers=1", a=a, b="def test_b(): ..."))
    assert (status, outcomes) == (1, ["FAILED after", "FAILED crash", "PASSED b", "PASSED before"])


def test_the_first_failure_can_stop_the_run(tmp_path):
    a = "def test_a(shared): assert False\ndef test_after(): ..."
    status, _, outcomes = finish(start(tmp_path, "--workers=1", "-x", a=a, b="def test_b(): ..."))
    assert (status, outcomes) == (1, ["FAILED a"])
    assert logged(tmp_path) == ["setup", "teardown", "exit"]


@pytest.mark.parametrize("marker", ["timing", pytest.param("sandbox", marks=AS_ROOT)])
def test_an_interrupted_worker_tears_its_fixtures_down(tmp_path, marker):
    a = f'@pytest.mark.{marker}\ndef test_a(shared): meet("a", "nobody")'
    process = start(tmp_path, "--workers=1", a=a)
    try:
        wait_for((tmp_path / "a").exists)
    finally:
        os.killpg(process.pid, signal.SIGINT)
    assert finish(process)[0] == pytest.ExitCode.INTERRUPTED
    assert logged(tmp_path) == ["setup", "teardown", "exit"]


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_sandbox_has_its_own_namespaces_and_a_deadline(tmp_path):
    a = """
def test_outside(): assert os.getpid() != 1
@pytest.mark.sandbox
def test_inside():
    assert os.readlink("/proc/self") == "1"
    assert (socket.if_nameindex(), os.listdir("/run")) == ([(1, "lo")], ["netns"])
"""
    b = '@pytest.mark.sandbox(deadline_s=0.2)\ndef test_late(): meet("b", "nobody")'
    mounts = Path("/proc/self/mounts").read_text().count(" /run ")
    status, output, outcomes = finish(start(tmp_path, a=a, b=b))
    assert (status, outcomes) == (1, ["FAILED late", "PASSED inside", "PASSED outside"])
    assert "the sandbox did not end within 0.2 s" in output
    assert Path("/proc/self/mounts").read_text().count(" /run ") == mounts
