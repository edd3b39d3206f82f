"""Commits that no task waits for: on the coordinator, and on the device's node."""

import pytest
import trio
import trio.testing

from storage.model.mutation import ACCEPTED
from storage.writer.client import CommitUnknownError, DeviceUnavailableError
from tests.storage.rpc.replica_pair import DEADLINE_S, replica_pair


async def test_a_commit_needs_no_task_on_either_node(autojump_clock, monkeypatch):
    async with replica_pair() as seen:
        await seen.put(*seen.made.put("first", b"x"), at=seen.remote)
        monkeypatch.setattr(seen.local, "commit", None)
        group, results = seen.made.put("o", b"x"), []
        assert seen.remote.start_commit(group, DEADLINE_S, results.append) is not None
        assert results == []
        await trio.sleep(1)
        assert results == [[ACCEPTED] * len(group)]


async def test_a_device_without_a_vote_refuses(autojump_clock):
    async with replica_pair() as seen:
        await seen.put(*seen.made.put("first", b"x"), at=seen.remote)
        seen.local.is_filled, results = False, []
        assert seen.local.start_commit([], DEADLINE_S, results.append) is None
        seen.remote.start_commit(seen.made.put("o", b"x"), DEADLINE_S, results.append)
        await trio.sleep(1)
        assert [type(result) for result in results] == [DeviceUnavailableError]


@pytest.mark.parametrize("ending", ["result", "cancellation", "deadline", "disconnection"])
async def test_the_epoch_is_in_use_until_the_commit_ends(ending, autojump_clock, monkeypatch):
    async with replica_pair() as seen:
        await seen.put(*seen.made.put("first", b"x"), at=seen.remote)
        seen.epochs.enter(1, 0)
        pending, results = [], []

        def start_commit(group, deadline_s, on_result):
            pending.append(on_result)
            return pending.clear

        monkeypatch.setattr(seen.local, "start_commit", start_commit)
        give_up = seen.remote.start_commit([], 2.0, results.append)
        await trio.sleep(1)
        assert seen.epochs.oldest == 0
        if ending == "result":
            pending.pop()(CommitUnknownError("the disk process ended"))
        elif ending == "cancellation":
            give_up()
        elif ending == "disconnection":
            await seen.pair.peer.ready._wire.aclose()
        await trio.sleep(5)
        assert seen.epochs.oldest == 1
        assert pending == []
        expected = [] if ending == "cancellation" else [CommitUnknownError]
        assert [type(result) for result in results] == expected


async def test_a_malformed_error_ends_the_commit(autojump_clock, monkeypatch):
    async with replica_pair() as seen:
        await seen.put(*seen.made.put("first", b"x"), at=seen.remote)
        monkeypatch.setattr("storage.rpc.server.error_number", lambda _: None)
        seen.local.is_filled, results = False, []
        seen.remote.start_commit(seen.made.put("o", b"x"), DEADLINE_S, results.append)
        await trio.sleep(2 * DEADLINE_S)
        assert [type(result) for result in results] == [CommitUnknownError]
