"""What travels between a service and a worker. tests/image/test_image_cloud.py runs real jobs."""

from contextlib import ExitStack

import pytest
import trio

from atoll.jobs.wire import receive_message, send_message

GOLDEN = b"job\x01\0\0\0\x07\x92\xa1j\x81\xa1n\x07"


async def test_the_format_and_its_version() -> None:
    ours, theirs = trio.socket.socketpair()
    with ours, theirs, ExitStack() as stack:
        await send_message(ours, ("j", {"n": 7}))
        assert await theirs.recv(100) == GOLDEN
        await ours.send(GOLDEN + GOLDEN.replace(b"\x01", b"\x02"))
        assert await receive_message(theirs, stack) == (["j", {"n": 7}], [])
        with pytest.raises(ConnectionError, match="another protocol"):
            await receive_message(theirs, stack)
