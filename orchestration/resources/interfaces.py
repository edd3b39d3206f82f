"""A server's network interfaces and their security groups, reconciled with the template."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, TypeAlias

from atoll.failures import ConflictError, InvalidError
from orchestration.resources.managed import dropped_entries, release_entries
from orchestration.resources.neutron import delete_if_present
from orchestration.resources.resource_type import Job

DETACH_DEADLINE_S: Final = 300

Entry: TypeAlias = Mapping[str, Any]
"""An entry of the property `networks`."""
Interface: TypeAlias = Mapping[str, Any]
"""An interface as Nova shows it."""


async def interfaces_of(job: Job, server_id: str) -> list[Interface]:
    """Return a server's interfaces. Ask Nova: any tenant can set a port's `device_id`."""
    listed = await job.ask("compute", "GET", f"/v2.1/servers/{server_id}/os-interface")
    return list(listed["interfaceAttachments"])


async def requested_interfaces(job: Job, entries: Sequence[Entry]) -> list[dict[str, Any]]:
    """Return entries in the form of Nova's `networks` parameter."""
    return [await _requested_interface(job, entry) for entry in entries]


async def _requested_interface(job: Job, entry: Entry) -> dict[str, Any]:
    if entry.get("port"):
        return {"port": entry["port"]}
    network = entry.get("network") or entry.get("uuid")
    if entry.get("subnet"):
        subnet = (await job.ask("network", "GET", f"/v2.0/subnets/{entry['subnet']}"))["subnet"]
        network = network or subnet["network_id"]
        query = f"network_id={network}&ip_version={subnet['ip_version']}"
        candidates = (await job.ask("network", "GET", f"/v2.0/subnets?{query}"))["subnets"]
        if len(candidates) > 1 and not entry.get("fixed_ip"):
            return {"port": await _create_own_port(job, network, subnet["id"])}
    if not network:
        raise InvalidError("An interface needs a network, a subnet or a port.")
    return {"uuid": network, **({"fixed_ip": entry["fixed_ip"]} if entry.get("fixed_ip") else {})}


async def _create_own_port(job: Job, network_id: str, subnet_id: str) -> str:
    """Create a port in a subnet, as Heat does: Nova's API cannot name a subnet."""
    await job.note(has_ports=True)
    port = {"network_id": network_id, "fixed_ips": [{"subnet_id": subnet_id}], "tags": [job.mark]}
    if job["security_groups"]:
        port["security_groups"] = job["security_groups"]
    return str((await job.ask("network", "POST", "/v2.0/ports", {"port": port}))["port"]["id"])


async def delete_own_ports(job: Job, attached: Collection[str] = ()) -> None:
    """Delete the ports that were created for the server, except those still attached to it."""
    if job.memory.get("has_ports"):
        path = f"/v2.0/ports?tags={job.mark}&project_id={job.project_id}"
        for port in (await job.ask("network", "GET", path))["ports"]:
            if port["id"] not in attached and port["device_id"] in ("", job.id):
                await delete_if_present(job, "network", f"/v2.0/ports/{port['id']}")


async def check_subnets(job: Job) -> None:
    """Check that a new server has its addresses in the subnets that the template names.

    Raises:
        ConflictError: Neutron chose another subnet of the network.
    """
    entries = [one for one in job["networks"] or () if one.get("subnet")]
    if entries and (missing := _match(entries, await interfaces_of(job, job.id))[1]):
        raise _wrong_subnet(missing[0])


async def reconcile_interfaces(job: Job) -> bool:
    """Detach or attach one interface; return True once the server's interfaces match the template.

    Raises:
        ConflictError: an interface could not be detached, or is in the wrong subnet.
    """
    path = f"/v2.1/servers/{job.id}/os-interface"
    attached = await interfaces_of(job, job.id)
    kept, missing = _match(job["networks"] or (), attached)
    others = [one for one in attached if one["port_id"] not in kept]
    if leaving := _match(dropped_entries(job, "networks"), others)[0]:
        port_id = next(iter(leaving))
        if job.memory.get("requested") != port_id:
            await job.ask("compute", "DELETE", f"{path}/{port_id}")
            await job.note(requested=port_id, requested_s=job.now_s())
        elif job.now_s() - job.memory["requested_s"] > DETACH_DEADLINE_S:
            raise ConflictError(f"Port {port_id} was not detached within {DETACH_DEADLINE_S} s.")
    elif missing:
        request = await _requested_interface(job, missing[0])
        body = {"port_id": request["port"]} if "port" in request else {"net_id": request["uuid"]}
        if "fixed_ip" in request:
            body["fixed_ips"] = [{"ip_address": request["fixed_ip"]}]
        added = await job.ask("compute", "POST", path, {"interfaceAttachment": body})
        if not _fits(missing[0], added["interfaceAttachment"]):
            await job.ask("compute", "DELETE", f"{path}/{added['interfaceAttachment']['port_id']}")
            raise _wrong_subnet(missing[0])
    else:
        await delete_own_ports(job, [one["port_id"] for one in attached])
        await release_entries(job, "networks")
    return not leaving and not missing


async def apply_security_groups(job: Job) -> None:
    """Set the server's groups on the ports that Nova created for the template's networks."""
    attached = await interfaces_of(job, job.id)
    matched = _match(job["networks"] or [{}], attached)[0]
    groups = job["security_groups"]
    if not groups:
        path = f"/v2.0/security-groups?name=default&project_id={job.project_id}"
        groups = [one["id"] for one in (await job.ask("network", "GET", path))["security_groups"]]
    for port_id, entry in matched.items():
        if not entry.get("port"):
            body = {"port": {"security_groups": groups}}
            await job.ask("network", "PUT", f"/v2.0/ports/{port_id}", body)


def _match(
    entries: Sequence[Entry], interfaces: Sequence[Interface]
) -> tuple[dict[str, Entry], list[Entry]]:
    """Match `networks` entries to interfaces; return the matches by port id, and the rest."""
    matched: dict[str, Entry] = {}
    missing = []
    for entry in sorted(
        entries, key=lambda e: [not e.get(n) for n in ("port", "fixed_ip", "subnet")]
    ):
        free = (one for one in interfaces if one["port_id"] not in matched)
        if interface := next((one for one in free if _fits(entry, one)), None):
            matched[interface["port_id"]] = entry
        else:
            missing.append(entry)
    return matched, missing


def _fits(entry: Entry, interface: Interface) -> bool:
    if entry.get("port"):
        return bool(entry["port"] == interface["port_id"])
    addresses = interface["fixed_ips"]
    actual = {
        "network": [interface["net_id"]],
        "uuid": [interface["net_id"]],
        "subnet": [one["subnet_id"] for one in addresses],
        "fixed_ip": [one["ip_address"] for one in addresses],
    }
    return all(entry[name] in values for name, values in actual.items() if entry.get(name))


def _wrong_subnet(entry: Entry) -> ConflictError:
    return ConflictError(
        f"The server got no address in subnet {entry.get('subnet')}. Check that the subnet belongs "
        "to the network and contains the fixed_ip."
    )
