"""Publishes floating IPs on the host's LAN by proxy ARP.

The host answers for them with its own MAC, and routes them into the external network. So its
interface is not reconfigured, and may be Wi-Fi.
"""

from __future__ import annotations

import json
from contextlib import suppress

from net.agent.kernel.neighbours import announce
from net.agent.kernel.programs import ProgramError, batch, run
from net.protocol.host_names import run_folder
from net.settings import Lan, parse_lan


def publish(cloud: str, lan: Lan | None) -> None:
    """Answer ARP requests for exactly this range; None withdraws the previous one.

    Raises:
        OSError: the interface does not exist.
    """
    record = run_folder(cloud) / "host" / "lan"
    previous = parse_lan(record.read_text()) if record.exists() else None
    if previous and previous != lan:
        with suppress(ProgramError):  # the entries vanish with their interface
            run("ip", "-force", "-batch", "-", lines=_commands("delete", previous))
        record.unlink()
    if lan is None:
        return
    if previous != lan:
        record.parent.mkdir(parents=True, exist_ok=True)
        record.with_suffix(".new").write_text(f"{lan.interface}:{lan.range}")
        record.with_suffix(".new").replace(record)
    batch("ip", _commands("replace", lan))
    if previous != lan:  # the LAN's ARP caches may still point to a host that has failed
        with suppress(OSError, KeyError):  # they expire anyway
            mac = json.loads(run("ip", "-json", "link", "show", lan.interface))[0]["address"]
            announce([(lan.interface, mac, address) for address in lan.range.hosts()])


def _commands(verb: str, lan: Lan) -> list[str]:
    return [f"neighbour {verb} proxy {one} dev {lan.interface}" for one in lan.range.hosts()]
