"""How whoever runs a guest gets the guest's network interfaces.

    tap = await take_tap(taps_socket(cloud), port_id, deadline_s=30)
    # QEMU: -netdev tap,id=nic0,fd=<tap.fd> -device virtio-net-pci,netdev=nic0,mac=…,host_mtu=…

The `net` agent makes the tap of a port, and hands it over once the rules of the port stand: no
guest ever runs unfiltered, and nobody but the agent needs to be root. A tap serves one holder at a
time. It stays when its holder ends, and may then be taken again.

A request and its answer are one packet of JSON each, over a Unix socket of the agent's.
"""

from __future__ import annotations

import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import trio

from atoll.failures import UnavailableError
from net.metadata.wire import receive, send
from net.protocol.host_names import run_folder

PACKET_SIZE_BYTES_MAX = 4096
WITHDRAW = {"withdraw": True}
"""Asks an agent that is a unit of its own to take back all that it made."""
WORK_DEADLINE_S = 60.0
LAST_WORDS_S = 1.0
"""After the deadline, in which the agent tells why there is no tap."""


@dataclass(frozen=True, slots=True)
class Tap:
    """The host's end of a port.

    Attributes:
        fd: carries frames, each behind virtio's header (`IFF_VNET_HDR`); the receiver closes it.
        mac: the only address that the guest's frames may come from.
        mtu: in bytes, of the port's network.
    """

    fd: int
    mac: str
    mtu: int


def taps_socket(cloud: str) -> Path:
    """Return where the agent hands out taps.

    Args:
        cloud: the cloud's id, 32 hex digits.
    """
    return run_folder(cloud) / "taps"


async def take_tap(path: Path, port_id: str, *, deadline_s: float) -> Tap:
    """Return the tap of a port once its rules stand. On cancel: nobody holds it.

    Args:
        port_id: of a port that is bound to this host, maybe only just.
        deadline_s: how long the port may take to get ready.

    Raises:
        UnavailableError: it did not in time, somebody else holds it, or there is no agent.
    """
    asked = {"port": port_id, "deadline_s": deadline_s}
    answer, (fd,) = await _ask(path, asked, deadline_s + LAST_WORDS_S, descriptors=1)
    return Tap(fd, answer["mac"], answer["mtu"])


async def ask_to_withdraw(path: Path) -> None:
    """Have the agent remove the cloud's networks from this machine. On cancel: it may do so.

    Raises:
        UnavailableError: it does not, or is not there.
    """
    await _ask(path, WITHDRAW, WORK_DEADLINE_S, descriptors=0)


async def inspect(path: Path, subject: str) -> list[dict[str, Any]]:
    """Return what the agent says of a subject of `atoll net`. On cancel: nothing happens.

    Raises:
        UnavailableError: it does not say, or is not there.
    """
    _, (fd,) = await _ask(path, {"inspect": subject}, WORK_DEADLINE_S, descriptors=1)
    with os.fdopen(fd) as file:
        rows: list[dict[str, Any]] = json.load(file)
    return rows


async def _ask(
    path: Path, asked: dict[str, Any], deadline_s: float, *, descriptors: int
) -> tuple[dict[str, Any], list[int]]:
    """Return the agent's answer, and as many descriptors as belong to it."""
    silence = f"The network agent of this host does not answer at {path}"
    with trio.move_on_after(deadline_s):
        with trio.socket.socket(trio.socket.AF_UNIX, trio.socket.SOCK_SEQPACKET) as connection:
            try:
                await connection.connect(str(path))
                await send(connection, asked)
                answer, fds = await receive(connection) or (
                    {"error": "It ended the connection."},
                    [],
                )
            except OSError as error:
                reason = error.strerror or type(error).__name__
                raise UnavailableError(f"{silence}: {reason}.") from error
        if len(fds) == descriptors and "error" not in answer:
            return answer, fds
        for fd in fds:
            os.close(fd)
        raise UnavailableError(str(answer.get("error", "The network agent sent no tap.")))
    raise UnavailableError(f"{silence}.")
