"""Takes back what a cloud made on a host: guests lose their networks, the host is as it was."""

from __future__ import annotations

from pathlib import Path

from net.agent.firewalls import Firewalls
from net.agent.kernel.apply import demolish
from net.agent.kernel.nftables import run
from net.agent.netns import inside, namespaces
from net.agent.rules.table import without_table
from net.agent.servers.processes import dismiss_all
from net.agent.shape import place
from net.protocol import host_names
from net.protocol.host_names import host_stamps, host_table


def remove_networks(cloud: str, *, keeps_agent: bool = False) -> None:
    """Remove all that carries the cloud's id. It may be repeated.

    Args:
        cloud: its id.
        keeps_agent: whether an agent goes on, whose lock and socket stay.
    """
    for name in namespaces():
        id_ = host_names.parse_namespace(cloud, name)
        if id_ is not None:
            demolish(place(cloud, id_))  # and with it the host's own interfaces there
    Firewalls(cloud).admit(())
    tables = without_table("inet", host_table(cloud)) + without_table("inet", host_stamps(cloud))
    inside(host_names.HOST, lambda: run(tables))
    folder = host_names.run_folder(cloud)
    if keeps_agent:
        for inner in filter(Path.is_dir, folder.iterdir()):
            dismiss_all(inner)
    else:
        dismiss_all(folder)
