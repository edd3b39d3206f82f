"""The base class of network plug-ins, and the description of the host that they receive.

The agent itself implements everything that must hold under any plug-in: security groups,
anti-spoofing, QoS, DHCP, metadata and routers. It creates a namespace for each network, with a
bridge `host_names.LAN` for routers and services. A plug-in connects guests and other hosts to that
bridge.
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
        kbps: its capacity; 0 if the settings do not give one.
    """

    interface: str
    link: Link
    kbps: int

    def check_free(self) -> None:
        """Check that the interface is unused, or is a bridge that the host can share.

        Raises:
            ValueError: taking its frames would disconnect the host.
        """
        if self.link.kind != "bridge" and (self.link.addresses or self.link.bridge):
            raise ValueError(f"this host uses {self.interface}: name a bridge that it is a port of")


@dataclass(frozen=True, slots=True)
class Site:
    """The host that a plug-in runs on.

    Attributes:
        cloud: the cloud's id.
        address: the host's tunnel endpoint.
        interfaces: all interfaces in the host's own namespace, by name.
        wireless: the names of the Wi-Fi interfaces.
    """

    cloud: str
    settings: NetSettings = field(default_factory=NetSettings)
    address: Address | None = None
    interfaces: Mapping[str, Link] = field(default_factory=dict)
    wireless: frozenset[str] = frozenset()

    def physical(self, segment: Segment) -> Physical:
        """Return the host's interface for a flat or VLAN segment.

        Raises:
            ValueError: the physical network is unknown, or its interface is missing or Wi-Fi.
        """
        for name, interface, mbps in map(parse_physical, self.settings.physical_networks):
            if name != segment.physical:
                continue
            if interface not in self.interfaces:
                raise ValueError(f"this host has no interface {interface} for the network {name}")
            if interface in self.wireless:
                raise ValueError(f"{interface} is Wi-Fi, which cannot carry guests' MACs")
            return Physical(interface, self.interfaces[interface], mbps * 1000)
        raise ValueError(f"net.physical_networks of this host does not name {segment.physical}")


class Plugin(ABC):
    """A network plug-in. It must keep no state, as its agent may be killed at any time.

    If a method raises `ValueError` or `OSError`, the agent reports the error and retries.

    Attributes:
        programs: the Debian package of each program that the plug-in needs, by program name.
        has_namespace: whether the agent creates the namespace `host_names.SWITCH` for the plug-in.
    """

    programs: ClassVar[Mapping[str, str]] = {}
    has_namespace: ClassVar[bool] = False

    @abstractmethod
    def links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return the interfaces that the agent is to create in a network's namespace.

        Each guest on this host needs one named by `host_names.tap`. It must be a port of a Linux
        bridge, where the rules apply. The link to other hosts must be a port of `host_names.LAN`
        named `host_names.SEGMENT`. Frames from all other interfaces are trusted.
        """

    def host_links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        """Return the veths to create in the host's own namespace. Each needs a MAC."""
        return {}

    def connect(self, site: Site, networks: Mapping[str, Network]) -> None:  # noqa: B027
        """Apply any configuration beyond interfaces, given all the host's networks. It may block.

        It is called after each change, before taps are handed out, and at each periodic check.
        `atoll down` deletes the namespace and folder of `host_names.SWITCH`, and stops the daemons
        there.
        """


def load_plugin(name: str) -> Plugin:
    """Create the named plug-in.

    Raises:
        RefusedError: no plug-in of that name is installed.
    """
    others = {} if name in BUILT_IN else {one.name: one.value for one in entry_points(group=GROUP)}
    known = others | BUILT_IN
    if name not in known:
        raise RefusedError(f"net.plugin is {name!r}; installed are {', '.join(sorted(known))}")
    plugin: Plugin = resolve_name(known[name])()
    return plugin
