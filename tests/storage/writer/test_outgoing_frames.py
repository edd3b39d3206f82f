"""Frames arrive whole and in order, whether they are sent at once, in part, or later."""

import random
import socket
from contextlib import aclosing

import trio

from atoll.world.real import SocketStream
from storage.writer.outgoing import Outgoing


async def test_frames_keep_their_order_through_a_small_socket():
    rng, outgoing, got = random.Random(0), Outgoing(), bytearray()
    frames = [rng.randbytes(rng.choice([10, 1000, 30_000])) for _ in range(200)]
    near, far = map(SocketStream, socket.socketpair())

    async def post():
        for frame in frames:
            near.buffer_up_to(8192)
            outgoing.post(frame, is_last=rng.random() < 0.5)
            for _ in range(rng.randrange(5)):
                await trio.lowlevel.checkpoint()

    async with aclosing(near), aclosing(far), trio.open_nursery() as nursery:
        nursery.cancel_scope.relative_deadline = 60
        nursery.start_soon(outgoing.run, near)
        nursery.start_soon(post)
        while len(got) < sum(map(len, frames)):
            got += await far.receive()
        nursery.cancel_scope.cancel()
    assert got == b"".join(frames)
