"""`atoll logs`, and the files that it reads."""

import json

import pytest
from click.testing import CliRunner

from atoll import log
from atoll.access_log import open_access_log
from atoll.config import LogSettings
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.logs.cli import logs
from atoll.logs.entries import parse_since
from atoll.logs.reader import LogReader
from atoll.supervisor.log_file import limit_log_file
from atoll.world import real_world

pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning")  # a process never closes its log


@pytest.fixture
def show(tmp_path):
    folder, clock = DataFolder(tmp_path), real_world().clock
    log.configure(LogSettings(), "worker-0", clock)
    log.use_files(LogSettings(), folder)
    old = {"time": "2020-01-01T00:00:00.000Z", "level": "warning", "event": "old"}
    folder.log.with_name("atoll.log.1").write_text(json.dumps(old) + "\n")
    logger, access = log.get_logger(), open_access_log(clock, "worker-0")
    logger.info("ready", name="a\x1b[2J")
    logger.error("failed", ValueError("why"), request_id="tx1")
    for request_id, status in (("tx1", 500), ("tx2", 200)):
        sizes = {"received_bytes": 0, "sent_bytes": 0, "duration_s": 0}
        access.record(
            method="GET", target="/a", status=status, request_id=request_id, client="", **sizes
        )
    access.flush()
    return lambda *flags: CliRunner().invoke(logs, ["--data", str(tmp_path), *flags])


@pytest.mark.parametrize(
    ("flags", "events"),
    [
        ((), ["old", "ready", "failed"]),
        (("--since", "1h"), ["ready", "failed"]),
        (("--since", "2021-01-01"), ["ready", "failed"]),
        (("--level", "warning"), ["old", "failed"]),
        (("-n", "1"), ["failed"]),
        (("--request", "tx1"), ["failed", "request"]),
        (("--access",), ["request", "request"]),
        (("--access", "--level", "error"), ["request"]),
    ],
)
def test_selection(show, flags, events):
    lines = show("--json", *flags).stdout.splitlines()
    assert [json.loads(line)["event"] for line in lines] == events


def test_lines_for_people(show):
    _, ready, failed, traceback = show().stdout.splitlines()
    assert ready.endswith(" info    worker-0   ready  name=a\\x1b[2J")
    assert failed.endswith(" error   worker-0   failed  request_id=tx1")
    assert traceback == "    ValueError: why"
    assert " GET /a 200  request_id=tx2" in show("--access").stdout


def test_an_unknown_request_is_a_failure(show):
    assert show("--request", "tx3").exit_code == 1


@pytest.mark.parametrize("text", ["", "10", "10 years", "-5m", "yesterday"])
def test_a_wrong_time(text):
    with pytest.raises(OperatorError, match="--since"):
        parse_since(text, 0)


def test_following_loses_no_line_when_the_file_is_rotated(tmp_path):
    path = tmp_path / "atoll.log"
    reader = LogReader(path)
    with path.open("ab", buffering=0) as file:
        file.write(b"one\ntw")
        assert list(reader.lines()) == [b"one\n"]
        file.write(b"o\n")
        limit_log_file(path, 1)
        file.write(b"three, which is longer\n")
        assert list(reader.lines()) == [b"two\n", b"three, which is longer\n"]
        assert list(reader.lines()) == []
