"""A token opens one console of one server for a while, and nothing else does."""

import struct
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from urllib.parse import parse_qs, urlsplit

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from atoll.failures import ConflictError
from compute.console.tokens import LIFE_S, Access, console_url, new_token, read_token
from compute.console.viewers import serve_viewer
from compute.driver.interface import Console
from compute.driver.streams import Buffered, SocketEnd

KEY, NOW_S = bytes(32), 1_800_000_000
ACCESS = Access("0d2b1f3a-1111-4222-8333-444455556666", Console.VNC)
TOKEN = "AQANKx86ERFCIoMzRERVVWZmAABrSdRYlXD6nFQv3lswO4XCJK2gf7F_sST2XSbi"


def test_a_token_is_good_for_a_while_and_in_one_cloud() -> None:
    assert new_token(KEY, ACCESS, NOW_S) == TOKEN
    assert read_token(KEY, TOKEN, NOW_S + LIFE_S - 1) == ACCESS
    assert read_token(KEY, TOKEN, NOW_S + LIFE_S) is None
    assert read_token(b"x" * 32, TOKEN, NOW_S) is None


@given(st.integers(0, len(TOKEN)), st.text(max_size=2))
def test_a_changed_token_opens_nothing(at: int, text: str) -> None:
    changed = TOKEN[:at] + text + TOKEN[at + 1 :]
    assert changed == TOKEN or read_token(KEY, changed, NOW_S) is None


def test_urls_are_as_novas_clients_read_them() -> None:
    screen, serial = (
        console_url(KEY, "https://c", one, ACCESS.server_id, NOW_S) for one in Console
    )
    assert parse_qs(urlsplit(screen).query)["path"] == [f"console/vnc?token={TOKEN}"]
    assert serial.startswith("wss://c/console/serial?token=")


class OfStoppedServer:
    """A proxy whose only server is off."""

    def check(self, token: str, _console: Console) -> Access | None:
        return read_token(KEY, token, NOW_S)

    @asynccontextmanager
    async def open(self, _access: Access) -> AsyncIterator[Buffered]:
        raise ConflictError("It is switched off.")
        yield


@pytest.mark.parametrize(
    ("token", "reason"), [(TOKEN, b"switched off"), ("x", b"invalid or has expired")]
)
async def test_a_viewer_is_told_why_it_is_refused(token: str, reason: bytes) -> None:
    ours, theirs = map(SocketEnd, trio.socket.socketpair())
    async with aclosing(ours), aclosing(theirs):
        await ours.send(b"RFB 003.008\n\x13\0\2" + struct.pack("!III", 256, 2, len(token)))
        await ours.send(b"me" + token.encode())
        await serve_viewer(OfStoppedServer(), None, theirs)
        assert reason in await ours.receive()
