"""Copies of a published file go to further devices until there are enough."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from storage.model.errors import UnavailableError
from storage.proxy.payloads import copies


async def test_a_target_that_gets_no_intact_copy_does_not_stop_the_next(monkeypatch):
    monkeypatch.setattr(copies, "copy_payload", AsyncMock(side_effect=[None, "copy"]))
    source, *targets = (SimpleNamespace(number=number) for number in range(4))
    locations = {0: "original"}
    (failure,) = await copies.add_copies(Mock(), Mock(), source, targets, locations, 2)
    assert isinstance(failure, UnavailableError)
    assert locations == {0: "original", 2: "copy"}
