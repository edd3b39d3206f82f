"""The API for a server's consoles, administrator password and diagnostics."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from typing import Annotated, Any, Literal

from pydantic import Field

from atoll import failures
from atoll.failures import ConflictError, InvalidError, UnavailableError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, caller_of, enclosed
from atoll.web.call import origin
from compute.api.bodies import EMPTY_IS_NULL, Body, Line
from compute.api.calls import SERVER, action, payload, route, server_of
from compute.console.tokens import console_url, read_token
from compute.driver.interface import Console, Diagnostics
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.model.rows import DiskRow, ServerRow
from compute.protocol.desired_state import Power
from compute.service import actions, desired_state, servers, states
from compute.service.agent_rpc import GuestRpc
from compute.service.hosts import hosts

CONSOLE_SIZE_BYTES_MAX = 100 * 1024
"""The size of console log that Nova returns."""
_CONSOLES = {"novnc": Console.VNC, "serial": Console.SERIAL}
_NIC_COUNTERS = [
    f"{way}_{name}"
    for way in ("rx", "tx")
    for name in ("octets", "packets", "errors", "drop", "rate")
]


class ConsoleOutput(Body):
    """The number of console log lines to return."""

    length: Annotated[Annotated[int, Field(ge=-1)] | None, EMPTY_IS_NULL] = None


class ConsoleType(Body):
    """A console type. Only `novnc` and `serial` are available."""

    type: Literal["novnc", "serial", "xvpvnc", "spice-html5", "rdp-html5", "webmks"]


class RemoteConsole(ConsoleType):
    """A console, and its protocol."""

    protocol: Literal["vnc", "serial", "spice", "rdp", "mks"]


class Password(Body):
    """The new password of a guest's administrator."""

    adminPass: Line  # noqa: N815 - Nova's


@contextmanager
def _guest_rpc(compute: Compute, server: ServerRow) -> Iterator[GuestRpc]:
    """Yield an RPC client for a server's guest, and translate its errors.

    Raises:
        ConflictError: the server has no guest, or its host does not respond.
    """
    unready = ConflictError(f"Instance {server['id']} is not ready")
    if not server["is_defined"]:
        raise unready
    try:
        yield GuestRpc(compute.call_host, server["host"], server["id"])
    except failures.NotFoundError as error:
        raise unready from error
    except UnavailableError as error:
        raise ConflictError(f"The host of instance {server['id']} is not responding.") from error


async def _running(compute: Compute, call: Call[Any]) -> ServerRow:
    """Return the server in the path, if its guest is running or paused."""
    server = await server_of(compute, call)
    if not server["is_defined"] or server["power"] not in (Power.ON, Power.PAUSED):
        raise ConflictError(f"Instance {server['id']} is not running.")
    return server


async def read_console(compute: Compute, server: ServerRow) -> str:
    """Return the end of a server's console log; raises ConflictError."""
    with _guest_rpc(compute, server) as guest:
        return await guest.read_console(CONSOLE_SIZE_BYTES_MAX)


async def get_console_output(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Show the end of a server's console log."""
    lines = (await read_console(compute, await server_of(compute, call))).split("\n")
    length = payload(call).length
    return {
        "output": "\n".join(lines if length in (None, -1) else lines[max(0, len(lines) - length) :])
    }


async def open_console(compute: Compute, call: Call[Any]) -> ResponseBody:
    """Return the URL of a server's VNC or serial console. It is valid for ten minutes."""
    server, body = await _running(compute, call), payload(call).model_dump()
    console = _CONSOLES.get(body["type"])
    if console is None or console != body.get("protocol", console):
        raise InvalidError(f"Unavailable console type {body['type']}.")
    url = console_url(
        compute.console_keys.current, origin(call.request), console, server["id"], compute.now_s()
    )
    return {"remote_console" if "protocol" in body else "console": {**body, "url": url}}


async def get_console_token(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the server and host that a console token gives access to."""
    caller = caller_of(call)
    access = read_token(compute.console_keys.current, call.path["token"], compute.now_s())
    if access is None:
        raise NotFoundError("Token not found")
    server = await compute.read(caller, servers.find, access.server_id)
    address, port = hosts.address_of(await compute.read(caller, hosts.get, server["host"]))
    where = {"host": address, "port": port, "internal_access_path": None}
    return {"console": {"instance_uuid": server["id"], **where}}


async def change_password(compute: Compute, call: Call[Any]) -> None:
    """Set the password of a guest's administrator, through QEMU's guest agent."""
    caller, name = caller_of(call), "changePassword"
    server = await compute.read(
        caller, servers.find_ready, call.path["server_id"], name, states.ACTIVE
    )
    if not desired_state.has_option(server, "qemu_guest_agent"):
        raise ConflictError(
            "QEMU guest agent is not enabled: set hw_qemu_guest_agent=yes on the image."
        )
    properties = server["image_properties"]
    user = properties.get(
        "os_admin_user", "Administrator" if properties.get("os_type") == "windows" else "root"
    )
    with _guest_rpc(compute, server) as guest:
        await guest.set_password(user, payload(call).adminPass)
    await compute.write(caller, actions.record, server, name)


async def get_password(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the encrypted password that a guest has posted."""
    return {"password": (await server_of(compute, call))["password"]}


async def clear_password(compute: Compute, call: Call[None]) -> None:
    """Clear the encrypted password that a guest has posted."""
    server = await server_of(compute, call)
    await compute.write(caller_of(call), servers.change, server["id"], password="")


async def trigger_crash_dump(compute: Compute, call: Call[Any]) -> None:
    """Send a guest a non-maskable interrupt."""
    caller, server = caller_of(call), await _running(compute, call)
    await compute.read(caller, servers.find_unlocked, server["id"])
    with _guest_rpc(compute, server) as guest:
        await guest.interrupt()
    await compute.write(caller, actions.record, server, "trigger_crash_dump")


async def get_load(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a running server's usage counters to its project's users (Atoll extension)."""
    with _guest_rpc(compute, await _running(compute, call)) as guest:
        diagnostics = await guest.diagnose()
    source = "host" if diagnostics.guest_memory_used_mib is None else "guest"
    return _load(diagnostics) | {"memory_source": source}


def _load(diagnostics: Diagnostics) -> Json:
    times, used_mib = enumerate(diagnostics.cpu_times_ns), diagnostics.guest_memory_used_mib
    if used_mib is None:
        used_mib = diagnostics.memory_used_mib
    return {
        "uptime": diagnostics.uptime_s,
        "num_cpus": len(diagnostics.cpu_times_ns),
        "num_disks": len(diagnostics.disks),
        "num_nics": len(diagnostics.macs),
        "cpu_details": [
            {"id": id_, "time": time_ns, "utilisation": None} for id_, time_ns in times
        ],
        "memory_details": {"maximum": diagnostics.memory_mib, "used": used_mib},
        "disk_details": [asdict(disk) for disk in diagnostics.disks.values()],
        "nic_details": [
            {"mac_address": mac, **dict.fromkeys(_NIC_COUNTERS)} for mac in diagnostics.macs
        ],
    }


async def get_diagnostics(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the diagnostics of a running server."""
    caller, server = caller_of(call), await _running(compute, call)
    with _guest_rpc(compute, server) as guest:
        diagnostics = await guest.diagnose()
    if not call.at_least(48):
        return _old_diagnostics(
            diagnostics, await compute.read(caller, servers.disks_of, server["id"])
        )
    facts = (await compute.read(caller, hosts.get, server["host"]))["facts"]
    return _load(diagnostics) | {
        "state": "running" if server["power"] == Power.ON else "paused",
        "driver": "libvirt",  # the name that clients accept for QEMU
        "hypervisor": "kvm" if facts["accelerator"] == "kvm" else facts["kind"].lower(),
        "hypervisor_os": "linux",
        "config_drive": server["has_config_drive"],
    }


def _old_diagnostics(diagnostics: Diagnostics, disks: list[DiskRow]) -> Json:
    view = {f"cpu{number}_time": time_ns for number, time_ns in enumerate(diagnostics.cpu_times_ns)}
    for disk in disks:
        if counters := diagnostics.disks.get(disk["id"]):
            name = servers.disk_name(disk)
            view |= {
                f"{name}_read": counters.read_bytes,
                f"{name}_read_req": counters.read_requests,
                f"{name}_write": counters.write_bytes,
                f"{name}_write_req": counters.write_requests,
                f"{name}_errors": counters.errors_count,
            }
    return view | {
        "memory": diagnostics.memory_mib * 1024,
        "memory-rss": diagnostics.memory_used_mib * 1024,
    }


async def get_topology(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show a server's NUMA topology, which is always empty."""
    await server_of(compute, call)
    return {"nodes": [], "pagesize_kb": None}


_PASSWORD = f"{SERVER}/os-server-password"
ROUTES = (
    action(
        "os-getConsoleOutput",
        get_console_output,
        "get_console_output",
        ConsoleOutput,
        200,
        is_change=False,
    ),
    *(
        action(f"os-get{name}Console", open_console, "open_console", ConsoleType, 200, until=5)
        for name in ("VNC", "Serial", "SPICE")
    ),
    route(
        "POST",
        f"{SERVER}/remote-consoles",
        open_console,
        "open_console",
        body=enclosed("remote_console", RemoteConsole),
        since=6,
    ),
    route("GET", "os-console-auth-tokens/{token}", get_console_token, "get_console_token"),
    action("changePassword", change_password, "update_server_password", Password),
    route("GET", _PASSWORD, get_password, "get_server"),
    route("DELETE", _PASSWORD, clear_password, "update_server_password", 204),
    action("trigger_crash_dump", trigger_crash_dump, "trigger_crash_dump", since=17),
    route("GET", f"{SERVER}/diagnostics", get_diagnostics, "get_diagnostics"),
    route("GET", f"{SERVER}/os-load", get_load, "get_server"),
    route("GET", f"{SERVER}/topology", get_topology, "get_server", since=78),
)
