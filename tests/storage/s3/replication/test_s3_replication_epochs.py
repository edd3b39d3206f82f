"""A ring change waits for what tasks write to the store, but not for their destinations."""

from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial

import pytest
import trio

from storage.model.reserved import DEFERRED_REPLICATION, EVENT_FEED
from storage.s3.events.delivery import Delivery
from storage.s3.events.feed import Feed
from storage.s3.replication.replicator import Replicator
from storage.s3.replication.sending import Sender
from tests.storage.s3.replication.replication_steps import AWAY, SETTINGS, THERE, replicate, rule

is_registered = ContextVar("is_registered", default=False)


@contextmanager
def request():
    token = is_registered.set(True)
    try:
        yield
    finally:
        is_registered.reset(token)


@pytest.mark.parametrize(("arn", "written"), [(THERE, "photos"), (AWAY, DEFERRED_REPLICATION)])
async def test_tasks_register_their_writes(s3, tester, autojump_clock, monkeypatch, arn, written):
    memory, store, writes, transfers = s3.memory, s3.memory.store, set(), set()
    feed = Feed(store, request)
    await replicate(tester, rule(arn))
    await feed.renew(await store.container("AUTH_test", "photos"))
    await tester.call("PutObject", Bucket="photos", Key="a", Body=b"1")

    async def write(method, container, *arguments, **options):
        if container.name != "copies":  # the destination is in the same store
            writes.add((container.name, is_registered.get()))
        return await method(container, *arguments, **options)

    async def transfer(*arguments, send=Sender.send_object):
        transfers.add(is_registered.get())
        return await send(*arguments)

    for name in ("put_object", "amend_object"):
        monkeypatch.setattr(store, name, partial(write, getattr(store, name)))
    monkeypatch.setattr(Sender, "send_object", transfer)
    replicator = Replicator(memory.world, store, SETTINGS, lambda *_: None, request=request)
    delivery = Delivery(
        memory.world,
        {number: device.replica for number, device in memory.devices.items()},
        [feed.route, replicator.route],
        lambda *_: None,
        age_s_max=10,
        backlog_max=100,
        request=request,
    )
    with trio.move_on_after(60):
        await delivery.run(0.5)
    assert writes == {(EVENT_FEED, True), (written, True)}
    assert transfers == {False}
