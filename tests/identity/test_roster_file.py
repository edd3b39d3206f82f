"""Checking the roster for changes writes nothing, so that an idle node's disk can sleep."""

from contextlib import closing
from unittest.mock import Mock

from identity.roster.file import RosterFile


def test_the_state_is_read_once_after_each_update(tmp_path):
    with closing(RosterFile(tmp_path, is_writer=True)) as roster:
        environment = roster._environment = Mock(wraps=roster._environment)
        assert roster.revision() == -1
        for revision in (1, 2):
            roster.update([], revision)
            environment.reset_mock()
            assert [roster.revision() for _ in range(3)] == [revision] * 3
            environment.begin.assert_called_once()
