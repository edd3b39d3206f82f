"""A slot has one holder at a time, and a process gets one even if it cannot be locked."""

import errno
import fcntl
from random import Random

import pytest

from storage.node import slots
from storage.node.slots import SLOTS, claim_slot


def test_a_slot_is_free_again_only_when_its_holder_ends(tmp_path):
    path = tmp_path / "slots"
    with claim_slot(path, Random(0)) as first, claim_slot(path, Random(0)) as second:
        assert first != second
    with claim_slot(path, Random(0)) as again:
        assert again == first


@pytest.mark.parametrize("number", [errno.EAGAIN, errno.EACCES])
def test_either_error_of_a_held_lock_leads_to_the_next_slot(tmp_path, monkeypatch, number):
    with claim_slot(tmp_path / "slots", Random(0)) as first:
        pass
    errors, lock = [OSError(number, "held")], fcntl.fcntl

    def refuse_once(*arguments):
        if errors:
            raise errors.pop()
        return lock(*arguments)

    monkeypatch.setattr(fcntl, "fcntl", refuse_once)
    with claim_slot(tmp_path / "slots", Random(0)) as second:
        assert second != first


@pytest.mark.parametrize(
    ("name", "number"), [("slots", errno.ENOLCK), ("slots", errno.EACCES), ("missing/slots", 0)]
)
def test_without_a_lock_the_slot_is_random_and_an_error_is_logged(
    tmp_path, monkeypatch, name, number
):
    def refuse(*_):
        raise OSError(number, "refused")

    logged = []
    monkeypatch.setattr(fcntl, "fcntl", refuse)
    monkeypatch.setattr(type(slots.log), "error", lambda *_, path, reason: logged.append(path))
    with claim_slot(tmp_path / name, Random(0)) as slot:
        assert slot in SLOTS
    assert logged == [str(tmp_path / name)]
