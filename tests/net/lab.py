"""The agent's work on a real kernel, without its process: networks, and guests in them."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from ipaddress import IPv4Address

from net.agent.host import Host, Report
from net.agent.kernel.programs import run
from net.agent.netns import inside, make_namespace, remove_namespace
from net.agent.removal import remove_networks
from net.agent.tuntap import open_tap
from net.protocol.networks import Document, Port
from net.settings import NetSettings
from tests.net.documents import CLOUD
from tests.net.guest import Guest


class Lab:
    """A host and its guests.

    Args:
        stack: ends what was begun.
        settings: of the host.
        number: of a host that is a namespace on the `underlay`; by default it is this machine.
    """

    def __init__(
        self, stack: ExitStack, settings: NetSettings | None = None, number: int = 0
    ) -> None:
        self._stack, self.settings = stack, settings
        self.name = f"host{number}" if number else ""
        self.address = underlay_address(number) if number else None
        # Hosts share /run here, so each needs names of its own.
        self.cloud = f"{number}{CLOUD[1:]}" if number else CLOUD
        stack.callback(inside, self.name, lambda: remove_networks(self.cloud))
        self.begin_again()

    def begin_again(self) -> None:
        """Have an agent that knows nothing, as after a crash of the one before."""
        self.host = Host(self.cloud, self.settings, self.address)
        self._stack.callback(self.host.close)

    def attempt(self, *documents: Document) -> Report:
        """Have documents carried out, as far as that goes."""
        for document in documents:
            self.host.set_desired(replace(document, cloud=self.cloud))
        return inside(self.name, lambda: self.host.reconcile([one.id for one in documents] or None))

    def reconcile(self, *documents: Document) -> Report:
        """Have documents carried out; all of it must succeed."""
        report = self.attempt(*documents)
        assert not report.problems, report.problems
        return report

    def leased(self, port: Port) -> Guest:
        """Switch a guest on, and have it take its address."""
        guest = self.guest(port)
        assert self.comes(lambda: "obtained" in guest.lease())
        return guest

    def guest(self, port: Port) -> Guest:
        """Switch a guest on."""
        plugged = self.host.ports[port.id]
        fd = inside(plugged.namespace, lambda: open_tap(plugged.tap))
        return self._stack.enter_context(
            closing(Guest(f"guest{self.name}-{port.id[:8]}", fd, plugged.mac))
        )

    def comes(self, condition: Callable[[], bool], within_s: float = 30) -> bool:
        """Return whether something becomes so in time."""
        end = time.monotonic() + within_s
        while not (is_so := condition()) and time.monotonic() < end:
            time.sleep(0.05)
        return is_so


@contextmanager
def lab() -> Iterator[Lab]:
    """Have a host without any network yet; all is gone at the end."""
    with ExitStack() as stack:
        yield Lab(stack)


def underlay_address(number: int) -> IPv4Address:
    """Return the address of a machine on the underlay."""
    return IPv4Address("198.51.100.0") + number


def ip(namespace: str, *commands: str) -> str:
    """Return what `ip` says to commands in a namespace; all must succeed."""
    return inside(namespace, lambda: run("ip", "-batch", "-", lines=commands))


@contextmanager
def underlay(count: int) -> Iterator[None]:
    """Have machines `host1`, … on two switches: `eth0` has an address, and `eth1` is spare."""
    with ExitStack() as stack:
        for name in ("switches", *(f"host{number + 1}" for number in range(count))):
            make_namespace(name)
            stack.callback(remove_namespace, name)
        ip("switches", "link add sw0 up type bridge", "link add sw1 up type bridge")
        for number in range(1, count + 1):
            host, own = f"host{number}", f"address add {underlay_address(number)}/24 dev eth0"
            cable = "link add {0}-{1} master sw{1} up type veth peer name eth{1} netns {0}"
            ip("switches", cable.format(host, 0), cable.format(host, 1))
            ip(host, own, "link set lo up", "link set eth0 up", "link set eth1 up")
        yield
