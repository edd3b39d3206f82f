"""A bus in a process of its own, as the control role has it: `python bus_process.py FOLDER`.

It listens on FOLDER/bus.sock, and with TLS on the port that it prints.
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio
import trustme

from atoll.bus.credentials import issue
from atoll.bus.hub import Hub
from atoll.bus.memory import MemoryBus
from atoll.bus.remote import HubAddress, RemoteBus
from atoll.crypto.node_tls import client_tls, server_tls
from atoll.world import real_world
from atoll.world.real import SocketListener

SECRET = b"of the cluster"
ROLE, HOST = "suite", "here"
OWN = f"{ROLE}.{HOST}"
SERVICES = tuple(f"{OWN}.{name}" for name in ("math", "nobody", "late", "shaky", "relay", "after"))
AGENTS = {ROLE: (*SERVICES, f"{OWN}.full", "control")}
QUEUE_LENGTH_MAX = 50


@dataclass
class BusProcess:
    """A bus that can be killed and started again.

    Attributes:
        folder: of its socket and certificates.
        port: for other machines.
    """

    folder: Path
    port: int = 0
    process: subprocess.Popen[str] | None = None

    def start(self) -> None:
        self.process = subprocess.Popen(
            [sys.executable, __file__, str(self.folder), str(self.port)],
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.process.stdout is not None
        self.port = int(self.process.stdout.readline())

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.communicate()
            self.process = None

    def here(self) -> HubAddress:
        return HubAddress(str(self.folder / "bus.sock"))

    def elsewhere(self) -> HubAddress:
        return HubAddress(f"127.0.0.1:{self.port}", client_tls(*_files(self.folder)))


def agent_bus(homes: Sequence[HubAddress], role: str = ROLE, host: str = HOST) -> RemoteBus:
    """Return the bus as an agent has it; somebody has to run it."""
    return RemoteBus(real_world(), homes, lambda: issue(SECRET, role, host), deadline_s=30)


@contextmanager
def bus_process(folder: Path) -> Iterator[BusProcess]:
    """Run one until the end of the block."""
    authority = trustme.CA()
    certificate = authority.issue_cert("node.example")
    chain, key, trust = _files(folder)
    certificate.cert_chain_pems[0].write_to_path(str(chain))
    certificate.private_key_pem.write_to_path(str(key))
    authority.cert_pem.write_to_path(str(trust))
    running = BusProcess(folder)
    try:
        running.start()
        yield running
    finally:
        running.kill()


def _files(folder: Path) -> tuple[Path, Path, Path]:
    return folder / "node.pem", folder / "node.key", folder / "authority.pem"


async def main(folder: Path, port: int) -> None:
    world = real_world()
    bus = MemoryBus(world, QUEUE_LENGTH_MAX)
    hub = Hub(world, bus.queues, SECRET, AGENTS)
    here = await world.network.listen(str(folder / "bus.sock"))
    elsewhere = socket.create_server(("127.0.0.1", port))
    elsewhere.setblocking(False)
    sys.stdout.write(f"{elsewhere.getsockname()[1]}\n")
    sys.stdout.flush()
    tls = server_tls(*_files(folder))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(hub.serve, here, uids={os.geteuid()}))
        nursery.start_soon(partial(hub.serve, SocketListener(elsewhere), tls=tls))


if __name__ == "__main__":
    trio.run(main, Path(sys.argv[1]), int(sys.argv[2]))
