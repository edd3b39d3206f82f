"""A plug-in as a third party would write it: tunnels that switches treat as urgent."""

from dataclasses import replace

from net.agent.shape import Link
from net.plugins.interface import Site
from net.plugins.linuxbridge import LinuxBridge
from net.protocol.host_names import SEGMENT
from net.protocol.networks import Network


class Expedited(LinuxBridge):
    def links(self, site: Site, id_: str, network: Network) -> dict[str, Link]:
        links = super().links(site, id_, network)
        if (tunnel := links.get(SEGMENT)) and tunnel.kind == "vxlan":
            options = tuple("b8" if word == "inherit" else word for word in tunnel.options)
            links[SEGMENT] = replace(tunnel, options=options)
        return links
