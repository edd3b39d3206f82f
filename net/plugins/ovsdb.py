"""The daemons of Open vSwitch, and the switches and ports in their database."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from net.agent.kernel.apply import execute
from net.agent.kernel.programs import run
from net.agent.plan import plan
from net.agent.rules.table import digest
from net.agent.servers.processes import find_servers
from net.agent.shape import Link, Place, Server, Shape
from net.agent.shapes.haproxy import haproxy
from net.protocol.host_names import HOST

DEADLINE_S = 60


@dataclass(frozen=True, slots=True)
class SwitchPort:
    """A port of an Open vSwitch bridge.

    Attributes:
        tag: the VLAN of an access port, 0 for untagged frames; None for a trunk port.
        network: the id of the switch's network, if any. Only such switches get a controller.
        port: the id of the guest's port that it leads to, if any.
    """

    name: str
    switch: str
    tag: int | None = None
    network: str = ""
    port: str = ""


def daemons(folder: Path) -> tuple[Server, ...]:
    """Return the two daemons for a folder, creating their database if it is missing."""
    database = folder / "conf.db"
    if not database.exists():
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        run("ovsdb-tool", "create", f"{database}.new")
        Path(f"{database}.new").replace(database)
    return tuple(
        Server(
            folder / name,
            (
                "env",
                f"OVS_RUNDIR={folder}",
                name,
                f"--pidfile={folder / name}/pid",
                "--detach",
                *more,
            ),
        )
        for name, *more in (
            ("ovsdb-server", str(database), f"--remote=punix:{folder}/db.sock"),
            ("ovs-vswitchd", f"unix:{folder}/db.sock", "--disable-system"),
        )
    )


def configure(
    folder: Path, ports: Mapping[str, SwitchPort], links: Mapping[str, Link], controller: str
) -> None:
    """Reconcile the database with `ports`. An unlisted port stays while its interface exists.

    Args:
        ports: the desired ports, by name.
        links: the interfaces that exist in the daemons' namespace.
        controller: the OpenFlow controller as `address:port`, or empty.
    """
    target = _relay(folder, controller)
    # The MAC identifies a recreated interface; the datapath may still hold the old one.
    stamps = {n: digest(f"{one} {links[n].mac} {target}") for n, one in ports.items() if n in links}
    listed = json.loads(_vsctl(folder, ["--columns=name,external_ids list Port"]))["data"]
    existing = {name: dict(ids) for name, (_, ids) in listed if ids}
    kept = {
        n for n, ids in existing.items() if n in links and stamps.get(n) in (None, ids.get("stamp"))
    }
    new = [ports[name] for name in stamps if name not in kept]
    used = {existing[name].get("switch") for name in kept} | {port.switch for port in new}
    unused = {ids.get("switch") for ids in existing.values()} - used
    removals = [f"del-port {name}" for name in existing if name not in kept]
    _vsctl(folder, removals + [f"del-br {name}" for name in unused])
    switches = {port.switch: port.network for port in new}
    commands = [line for name, id_ in switches.items() for line in _switch(name, id_, target)]
    _vsctl(folder, commands + [line for port in new for line in _port(port, stamps[port.name])])


def _switch(name: str, network: str, target: str) -> Iterator[str]:
    yield f"--may-exist add-br {name}"
    yield f"set Bridge {name} datapath_type=netdev other_config:disable-in-band=true"
    if network:
        yield f"set Bridge {name} other_config:datapath-id={network.replace('-', '')[:16]}"
        yield f"set-controller {name} {target}"
        yield f"set-fail-mode {name} {'secure' if target else 'standalone'}"


def _port(port: SwitchPort, stamp: str) -> Iterator[str]:
    ids = f"external_ids:stamp={stamp} external_ids:switch={port.switch}"
    yield f"add-port {port.switch} {port.name} {ids}"
    if port.tag is not None:
        yield f"set Port {port.name} tag={port.tag}"
    if port.port:
        yield f"set Interface {port.name} external_ids:iface-id={port.port}"


def _relay(folder: Path, controller: str) -> str:
    """Run a relay out of the switches' isolated namespace to the controller; return its address."""
    where, path = Place(HOST, folder.with_name("openflow")), folder / "controller"
    lines = ["listen openflow", f"bind {path} mode 600", f"server controller {controller}"]
    lines += ["timeout connect 5s", "timeout client 1d", "timeout server 1d"]
    desired = Shape(servers=(haproxy(where.folder, lines, {}),) if controller else ())
    execute(where, plan(desired, Shape(servers=find_servers(where.folder))))
    return f"unix:{path}" if controller else ""


def _vsctl(folder: Path, commands: list[str]) -> str:
    """Run ovs-vsctl commands as one transaction, and wait until the switches have applied it."""
    words = [word for command in commands for word in ("--", *command.split())]
    options = (f"--db=unix:{folder}/db.sock", f"--timeout={DEADLINE_S}", "--format=json")
    return run("ovs-vsctl", *options, *words) if words else ""
