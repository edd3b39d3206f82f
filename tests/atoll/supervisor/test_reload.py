"""SIGHUP reads files again and opens logs anew; it ends a cloud only where its terminal closed."""

import os
import signal

import pytest

from tests.atoll.supervisor.toy_harness import PATIENCE_S, Cloud, wait_for

pytestmark = pytest.mark.slow


def test_files_are_read_again_and_nobody_ends(cloud: Cloud) -> None:
    cloud.up()
    supervisor = cloud.supervisor()
    assert supervisor is not None
    before = cloud.say("hello")
    (cloud.folder.root / "word").write_text("first")
    os.kill(supervisor, signal.SIGHUP)
    wait_for(lambda: cloud.say("word") == "first")
    (cloud.folder.root / "word").write_text("second")
    assert cloud.atoll("reload").stdout == "reloaded\n"
    assert cloud.say("word") == "second"
    (cloud.folder.root / "word").write_text("")
    refused = cloud.atoll("reload")
    assert (refused.returncode, refused.stderr) == (2, "atoll: word: must be one\n")
    assert cloud.say("word") == "second"
    assert (cloud.supervisor(), cloud.say("hello")) == (supervisor, before)
    cloud.atoll("down")
    assert "no cloud is running" in cloud.atoll("reload").stderr


def test_a_log_that_was_moved_away(cloud: Cloud) -> None:
    cloud.up()
    log = cloud.folder.log
    moved = log.rename(log.with_name("yesterday"))
    assert cloud.atoll("reload").returncode == 0
    length = moved.stat().st_size
    cloud.say("word")
    wait_for(lambda: "was asked for its word" in log.read_text())  # by the worker
    assert '"reloaded"' in log.read_text()  # by the supervisor
    cloud.atoll("down")
    assert moved.stat().st_size == length
    assert log.stat().st_mode & 0o077 == 0


@pytest.mark.long
def test_a_cloud_ends_with_the_terminal_that_it_runs_in(cloud: Cloud) -> None:
    ours, theirs = os.openpty()
    process = cloud.start_at(theirs)
    os.close(theirs)
    wait_for(lambda: cloud.atoll("status").returncode == 0 and cloud.status()["is_up"])
    os.close(ours)
    assert process.wait(PATIENCE_S) == 0
    assert ("leave", "worker-0") in cloud.story()


@pytest.mark.long
def test_but_not_behind_nohup(cloud: Cloud) -> None:
    ours, theirs = os.openpty()
    process = cloud.start_at(theirs, "nohup")
    os.close(theirs)
    wait_for(lambda: cloud.atoll("status").returncode == 0 and cloud.status()["is_up"])
    (cloud.folder.root / "word").write_text("still there")
    cloud.port = int(cloud.status()["listen"].rpartition(":")[2])
    os.close(ours)
    wait_for(lambda: cloud.say("word") == "still there")
    assert cloud.atoll("down").stdout == "stopped\n"
    assert process.wait(PATIENCE_S) == 0
