"""Taps are handed over with their addresses, or refused with the agent's own reason."""

import array
import json
import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
import trio.testing

from atoll.failures import UnavailableError
from net.protocol.taps import Tap, take_tap


async def answer_once(listener: trio.socket.SocketType, answer: dict[str, object], fd: int) -> None:
    """Do what the agent does for one request."""
    connection, _ = await listener.accept()
    with connection:
        assert json.loads(await connection.recv(4096)) == {"port": "p", "deadline_s": 5}
        rights = (trio.socket.SOL_SOCKET, trio.socket.SCM_RIGHTS, array.array("i", [fd]))
        await connection.sendmsg([json.dumps(answer).encode()], [rights])


@pytest.fixture
async def listener(tmp_path: Path) -> AsyncIterator[trio.socket.SocketType]:
    with trio.socket.socket(trio.socket.AF_UNIX, trio.socket.SOCK_SEQPACKET) as sock:
        await sock.bind(str(tmp_path / "taps"))
        sock.listen(1)
        yield sock


async def test_a_tap_comes_with_its_addresses(
    tmp_path: Path, listener: trio.socket.SocketType, nursery: trio.Nursery
) -> None:
    with open("/dev/null", "rb") as file:
        there = {"mac": "02:00:00:00:00:01", "mtu": 1450}
        nursery.start_soon(answer_once, listener, there, file.fileno())
        tap = await take_tap(tmp_path / "taps", "p", deadline_s=5)
        assert tap == Tap(tap.fd, "02:00:00:00:00:01", 1450)
        assert os.path.sameopenfile(tap.fd, file.fileno())
        assert not os.get_inheritable(tap.fd)
        os.close(tap.fd)


async def test_a_refusal_has_the_agents_reason(
    tmp_path: Path, listener: trio.socket.SocketType, nursery: trio.Nursery
) -> None:
    end, sent = os.pipe()
    nursery.start_soon(answer_once, listener, {"error": "Somebody else holds it."}, sent)
    with pytest.raises(UnavailableError, match=r"Somebody else holds it\."):
        await take_tap(tmp_path / "taps", "p", deadline_s=5)
    os.close(sent)
    assert os.read(end, 1) == b"", "the descriptor that came along is open still"
    os.close(end)


async def test_without_an_agent_it_says_so(tmp_path: Path) -> None:
    with pytest.raises(UnavailableError, match=r"does not answer at .*: No such file"):
        await take_tap(tmp_path / "taps", "p", deadline_s=5)


async def test_an_agent_that_hangs_ends_the_wait(
    tmp_path: Path, listener: trio.socket.SocketType, autojump_clock: trio.testing.MockClock
) -> None:
    with pytest.raises(UnavailableError, match="does not answer at"):
        await take_tap(tmp_path / "taps", "p", deadline_s=5)
