"""Copies of a published file go to further devices until there are enough."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from storage.model.errors import UnavailableError
from storage.proxy.objects import adoption
from storage.proxy.payloads import copies
from storage.replica.interface import ReplicaFailedError

REPLICAS = {number: SimpleNamespace(number=number) for number in range(4)}


async def test_a_target_that_gets_no_intact_copy_does_not_stop_the_next(monkeypatch):
    monkeypatch.setattr(copies, "copy_payload", AsyncMock(side_effect=[None, "copy"]))
    source, *targets = REPLICAS.values()
    locations = {0: "original"}
    (failure,) = await copies.add_copies(Mock(), Mock(), source, targets, locations, 2)
    assert "intact" in str(failure)
    assert locations == {0: "original", 2: "copy"}


async def adopt_two_files(monkeypatch, third_copy):
    monkeypatch.setattr(copies, "copy_payload", AsyncMock(side_effect=[third_copy]))
    name, checksums = SimpleNamespace(voters=(0, 1, 2), prefix=b""), {0: b"sum", 1: b"sum"}
    return await adoption._complete(REPLICAS, name, Mock(), checksums)


async def test_an_adoption_goes_on_without_an_unreachable_voter(monkeypatch):
    locations = await adopt_two_files(monkeypatch, ReplicaFailedError(2, "is down"))
    assert locations.keys() == {0, 1}


async def test_an_adoption_stops_if_its_source_may_be_damaged(monkeypatch):
    with pytest.raises(UnavailableError, match="intact"):
        await adopt_two_files(monkeypatch, None)
