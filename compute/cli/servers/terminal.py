"""Connects this process's terminal, or its pipes, to a serial console."""

from __future__ import annotations

import os
import termios
import tty
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO, Final

import trio

from atoll.together import together
from atoll.world import Stream

ESCAPE: Final = b"\x1d"
"""Ctrl-], as in telnet and virsh."""
LINGER_S: Final = 2.0
"""How long output is still shown after the end of piped input."""
_READ_SIZE_BYTES: Final = 4096


@contextmanager
def _raw_mode(descriptor: int) -> Iterator[None]:
    """Pass every key to the guest, including Ctrl-C, and restore the terminal afterwards."""
    if not os.isatty(descriptor):
        yield
        return
    before = termios.tcgetattr(descriptor)
    try:
        tty.setraw(descriptor, termios.TCSANOW)
        yield
    finally:
        with suppress(termios.error):  # the terminal was closed
            termios.tcsetattr(descriptor, termios.TCSADRAIN, before)


async def attach(console: Stream, keyboard: int, screen: BinaryIO) -> bool:
    """Relay until one side ends; return whether that was the user. Raises OSError."""

    async def show() -> None:
        while data := await console.receive():
            screen.write(data)
            screen.flush()
        nursery.cancel_scope.cancel()

    has_left = False
    with _raw_mode(keyboard):
        async with together() as nursery:
            nursery.start_soon(show)
            while not has_left:
                with suppress(PermissionError):  # a file is always readable, and cannot be polled
                    await trio.lowlevel.wait_readable(keyboard)
                data = os.read(keyboard, _READ_SIZE_BYTES)
                typed, escape, _ = data.partition(ESCAPE)
                has_left = bool(escape or not data)
                if typed:
                    await console.send(typed)
            if not data:
                await trio.sleep(LINGER_S)
            nursery.cancel_scope.cancel()
    return has_left
