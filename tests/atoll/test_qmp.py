"""The QMP client, against a scripted peer."""

import json
from contextlib import asynccontextmanager

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from atoll.qmp import (
    Codec,
    Event,
    Greeting,
    LostError,
    ProtocolError,
    RefusedError,
    Response,
    open_monitor,
)
from atoll.world import real_world

GREETING = {"QMP": {"version": {"qemu": {"major": 7, "minor": 2, "micro": 22}}}}
STOP = {"event": "STOP", "timestamp": {}}
ERROR = {"error": {"class": "GenericError", "desc": "no such disk"}}


def lines(*messages):
    return b"".join(json.dumps(message).encode() + b"\r\n" for message in messages)


@given(st.integers(1, 60))
def test_messages_may_arrive_in_any_pieces(size):
    data, codec = lines(GREETING, {"return": {}, "id": 1}, STOP, {**ERROR, "id": 2}), Codec()
    pieces = (data[start : start + size] for start in range(0, len(data), size))
    assert [message for piece in pieces for message in codec.decode(piece)] == [
        Greeting((7, 2, 22)),
        Response(1, {}),
        Event("STOP", {}),
        Response(2, None, "no such disk"),
    ]


@pytest.mark.parametrize("line", [b"HTTP/1.1 400 Bad Request\r\n", b"[1]\n", b"{}\n", b"7\n"])
def test_other_protocols_are_rejected(line):
    with pytest.raises(ProtocolError):
        list(Codec().decode(line))


@asynccontextmanager
async def peer(path):
    """Serve one client: "fail" fails, "quit" disconnects, other commands return their name."""
    listener = await real_world().network.listen(str(path))

    async def serve():
        stream = await listener.accept()
        await stream.send(lines(GREETING))
        while (data := await stream.receive()) and b"quit" not in data:
            request = json.loads(data)
            result = ERROR if request["execute"] == "fail" else {"return": request["execute"]}
            await stream.send(lines(STOP, {**result, "id": request["id"]}))
        await stream.aclose()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        yield path
    await listener.aclose()


@pytest.mark.parametrize(("command", "error"), [("fail", RefusedError), ("quit", LostError)])
async def test_errors_leave_the_block_unwrapped(tmp_path, command, error):
    async with peer(tmp_path / "qmp") as path:
        with pytest.raises(error):
            async with open_monitor(path) as monitor:
                await monitor.execute(command)


async def test_a_cancelled_block_can_clean_up(tmp_path):
    async with peer(tmp_path / "qmp") as path:
        with trio.CancelScope() as scope:
            async with open_monitor(path) as monitor:
                scope.cancel()
                with trio.CancelScope(shield=True):
                    result = await monitor.execute("job-cancel")
    assert result == "job-cancel"


async def test_a_missing_socket_is_named(tmp_path):
    with pytest.raises(LostError, match=r"cannot connect to .*qmp: No such file"):
        async with open_monitor(tmp_path / "qmp"):
            pass
