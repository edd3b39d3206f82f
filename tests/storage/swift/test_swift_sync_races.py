"""A client configures container sync while the keeper sends the existing objects."""

from functools import partial

import pytest

from storage.swift.sync import existing
from storage.swift.sync.sending import Synchronizer
from tests.storage.pauses import paused
from tests.storage.swift import test_swift_sync
from tests.storage.swift.test_swift_sync import KEY

pair, realms = test_swift_sync.pair, test_swift_sync.realms
NAMES = ["a", "b", "c"]


async def fill_unsynchronized(pair):
    await pair.one("POST", "c", x_container_sync_to="")
    for name in NAMES:
        await pair.one("PUT", "c", name, body=name.encode())
    await pair.settle()
    await pair.two("PUT", "e", **KEY)


async def synchronize_with(pair, destination, method="POST"):
    answer = await pair.one(
        method, "c", x_container_sync_to=f"//realm1/here/AUTH_test2/{destination}"
    )
    assert answer.status in (202, 204)


@pytest.mark.parametrize("page", [2, 256])
async def test_a_destination_that_is_set_during_a_pass_gets_everything(
    pair, autojump_clock, monkeypatch, page
):
    monkeypatch.setattr(existing, "PAGE", page)
    await fill_unsynchronized(pair)
    await pair.two("PUT", "first", **KEY)
    await synchronize_with(pair, "first")
    async with paused(pair.settle, Synchronizer, "send", after=True):
        await synchronize_with(pair, "e")
    await pair.settle()
    assert (await pair.two("GET", "e")).lines == NAMES


@pytest.mark.parametrize(
    ("method", "write"), [("POST", "update_container"), ("PUT", "create_container")]
)
async def test_a_pass_during_the_request_skips_nothing(pair, autojump_clock, method, write):
    await fill_unsynchronized(pair)
    store = type(pair.swift.memory.store)
    async with paused(partial(synchronize_with, pair, "e", method), store, write):
        await pair.settle()
    await pair.settle()
    assert (await pair.two("GET", "e")).lines == NAMES


async def test_repeating_the_settings_does_not_hold_up_a_pass(pair, autojump_clock, monkeypatch):
    monkeypatch.setattr(existing, "PAGE", 2)
    await fill_unsynchronized(pair)
    await synchronize_with(pair, "e")
    async with paused(pair.settle, Synchronizer, "send", after=True):
        await synchronize_with(pair, "e")
    assert (await pair.two("GET", "e")).lines == NAMES
