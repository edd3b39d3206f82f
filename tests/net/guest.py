"""Guests that are namespaces: what QEMU would do with a tap, a thread does, in milliseconds."""

import os
import select
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

from net.agent.kernel.programs import batch
from net.agent.netns import inside, make_namespace, remove_namespace
from net.agent.tuntap import open_tap

FRAME_SIZE_BYTES_MAX = 70_000


class Guest:
    """A namespace behind a tap.

    Args:
        name: of the namespace.
        fd: the host's end of its tap, as the agent hands it out; closed with the guest.
        mac: of its interface, `eth0`.
    """

    def __init__(self, name: str, fd: int, mac: str) -> None:
        self.name = name
        make_namespace(name)
        self._near, self._far = fd, inside(name, lambda: open_tap("eth0"))
        self._stop, self._stopping = os.pipe()
        self._pump = threading.Thread(target=self._carry)
        self._pump.start()
        inside(name, partial(_switch_on, mac))

    def close(self) -> None:
        """Switch the guest off."""
        os.close(self._stopping)
        self._pump.join()
        for fd in (self._near, self._far, self._stop):
            os.close(fd)
        remove_namespace(self.name)

    def run(self, *command: str, timeout_s: float = 10) -> str:
        """Return what a command in the guest prints; its failure is the caller's."""
        done = subprocess.run(
            ["ip", "netns", "exec", self.name, *command],
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )
        return done.stdout + done.stderr

    def ip(self, *arguments: str) -> str:
        """Configure the guest's network by hand."""
        return self.run("ip", *arguments)

    def reaches(self, address: str) -> bool:
        """Return whether an address answers, if need be after new interfaces came up."""
        return any(self.pings(address) for _ in range(5))

    def pings(self, address: str, *flags: str) -> bool:
        """Return whether an address answers at once."""
        return " 0% packet loss" in self.run("busybox", "ping", "-c1", "-W1", *flags, address)

    def connects(self, address: str, port: int, within_s: float = 1) -> bool:
        """Return whether something listens at an address, as far as the guest sees."""
        try:
            inside(self.name, partial(socket.create_connection, (address, port), within_s)).close()
        except TimeoutError:
            return False
        return True

    def lease(self) -> str:
        """Ask for an address by DHCP, and take it with all that comes with it."""
        script = str(Path(__file__).parent / "take_lease.sh")
        client = ("busybox", "udhcpc", "-f", "-n", "-q", "-i", "eth0", "-t3", "-T1", "-s", script)
        return self.run(*client, "-O", "staticroutes", "-O", "mtu")

    def _carry(self) -> None:
        """Carry frames between the two taps; both have virtio's header before them."""
        other = {self._near: self._far, self._far: self._near}
        while True:
            ready, _, _ = select.select([*other, self._stop], [], [])
            if self._stop in ready:
                return
            for fd in ready:
                try:
                    os.write(other[fd], os.read(fd, FRAME_SIZE_BYTES_MAX))
                except OSError:  # its interface is down, or has no room: a frame is lost
                    continue


def _switch_on(mac: str) -> None:
    Path("/proc/sys/net/ipv6/conf/eth0/accept_dad").write_text("0")  # it takes a second
    batch("ip", ["link set lo up", f"link set eth0 address {mac} up"])


@contextmanager
def guests(*plugs: tuple[str, int, str]) -> Iterator[list[Guest]]:
    """Have guests of these names, taps and MACs."""
    with ExitStack() as stack:
        yield [stack.enter_context(closing(Guest(*plug))) for plug in plugs]
