"""A sync that nobody waited for hides no error, and holds up no other file."""

import errno
import os
import threading
from contextlib import closing

import pytest

from atoll.world import DiskError, early_sync, real_world


def test_the_error_of_an_early_sync_is_that_of_the_next(tmp_path, monkeypatch):
    disk, may_fail, tester = real_world().disk, threading.Event(), threading.get_ident()

    def sync(_descriptor):
        if threading.get_ident() != tester:
            may_fail.wait(60)
            raise OSError(errno.EIO, "told once")

    with early_sync._turn:  # that of an earlier test is over
        monkeypatch.setattr(os, "fdatasync", sync)
    with closing(disk.create(tmp_path)) as failing, closing(disk.create(tmp_path)) as other:
        failing.flush_soon()
        other.flush_soon()
        other.sync()
        may_fail.set()
        with pytest.raises(DiskError, match="told once"):
            failing.sync()
