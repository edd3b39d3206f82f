"""A slot has one holder at a time, and a process gets one even if it cannot be locked."""

import errno
import fcntl
from random import Random

import pytest

from atoll.errors import RefusedError
from storage.node import slots
from storage.node.slots import SLOTS, claim_slot


def test_a_slot_is_free_again_only_when_its_holder_ends(tmp_path, monkeypatch):
    monkeypatch.setattr(slots, "SLOTS", SLOTS[:2])
    path = tmp_path / "slots"
    with claim_slot(path, Random(0)) as first, claim_slot(path, Random(0)) as second:
        assert first != second
        with pytest.raises(RefusedError, match="2 processes"), claim_slot(path, Random(0)):
            pass
    with claim_slot(path, Random(0)) as again:
        assert again == first


@pytest.mark.parametrize("name", ["slots", "missing/slots"])
def test_without_a_lock_the_slot_is_random_and_a_warning_is_logged(tmp_path, monkeypatch, name):
    def refuse(*_):
        raise OSError(errno.ENOLCK, "no locks")

    warnings = []
    monkeypatch.setattr(fcntl, "fcntl", refuse)
    monkeypatch.setattr(slots.log.__class__, "warning", lambda *_, **more: warnings.append(more))
    with claim_slot(tmp_path / name, Random(0)) as slot:
        assert slot in SLOTS
    assert [warning["path"] for warning in warnings] == [str(tmp_path / name)]
