"""What a plug-in does, and what it is told of its host.

The agent keeps for itself what must hold under every plug-in: security groups, anti-spoofing, QoS,
DHCP, metadata and routers. It makes a namespace for each network, with a bridge `naming.LAN` that
routers and services are plugged into. A plug-in joins guests and other hosts to that bridge.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib.metadata import entry_points
from pkgutil import resolve_name
from typing import ClassVar

from atoll.errors import RefusedError
from net.agent.shape import Link
from net.protocol.networks import Network, Segment
from net.protocol.values import Address
from net.settings import NetSettings, parse_physical

GROUP = "atoll.net.plugins"
BUILT_IN = {
    "linuxbridge": "net.plugins.linuxbridge:LinuxBridge",
    "openvswitch": "net.plugins.openvswitch:OpenVSwitch",
}


@dataclass(frozen=True, slots=True)
class Physical:
    """The host's interface in a physical network.

    Attributes:
        kbps: what it carries; 0 where the settings do not say.
    """

    interface: str
    link: Link
    kbps: int

    def check_free(self) -> None:
        """Check that a network may have all its frames; only a bridge can share them.

        Raises:
            ValueError: that would cut the host off.
        """
        if self.link.kind != "bridge" and (self.link.addresses or self.link.bridge):
            raise ValueError(f"this host uses {self.interface}: name a bridge that it is a port of")


@dataclass(frozen=True, slots=True)
class Site:
    """A host.

    Attributes:
        cloud: the id of the cloud.
        address: where its tunnels end.
        interfaces: all in its own namespace.
        wireless: names of those that are Wi-Fi.
    """

    cloud: str
    settings: NetSettings = field(default_factory=NetSettings)
    address: Address | None = None
    interfaces: Mapping[str, Link] = field(default_factory=dict)
    wireless: frozenset[str] = frozenset()

    def physical(self, segment: Segment) -> Physical:
        """Return the interface of a flat or VLAN segment.

        Raises:
            ValueError: this host has none that can carry guests.
        """
        for name, interface, mbps in map(parse_physical, self.settings.physical_networks):
            if name != segment.physical:
                continue
            if interface not in self.interfaces:
                raise ValueError(f"this host has no interface {interface} for the network {name}")
            if interface in self.wireless:
                raise ValueError(f"{interface} is Wi-Fi, which carries no frames of guests' MACs")
            return Physical(interface, self.interfaces[interface], mbps * 1000)
        raise ValueError(f"net.physical_networks of this host does not name {segment.physical}")


class Plugin(ABC):
    """Carries frames. It keeps no state: its agent may be killed at any moment.

    A method that raises `ValueError` or `OSError` is reported with that reason, and tried again.

    Attributes:
        programs: that it needs → the Debian package of each.
        has_namespace: whether the agent makes the namespace of `naming.SWITCH` for it.
    """

    programs: ClassVar[Mapping[str, str]] = {}
    has_namespace: ClassVar[bool] = False

    @abstractmethod
    def links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return the interfaces that it needs in a network's namespace; the agent makes them.

        Each guest on this host has one named `naming.tap`, which is a port of a Linux bridge: the
        rules apply there. What leads to other hosts is a port of `naming.LAN`, named
        `naming.SEGMENT`. Frames from all further interfaces are trusted.
        """

    def host_links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return the veths that it needs in the host's own namespace, each with a MAC."""
        return {}

    def connect(self, site: Site, networks: Mapping[str, Network]) -> None:  # noqa: B027
        """Do what interfaces cannot say, given all networks of the host. It may block.

        It is called after each change, before taps are handed out, and at each check. `atoll down`
        removes the namespace and the folder of `naming.SWITCH`, and ends the servers in there.
        """


def load_plugin(name: str) -> Plugin:
    """Return the plug-in of a name.

    Raises:
        RefusedError: none is installed.
    """
    others = {} if name in BUILT_IN else {one.name: one.value for one in entry_points(group=GROUP)}
    known = others | BUILT_IN
    if name not in known:
        raise RefusedError(f"net.plugin is {name!r}; installed are {', '.join(sorted(known))}")
    plugin: Plugin = resolve_name(known[name])()
    return plugin
