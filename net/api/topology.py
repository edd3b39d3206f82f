"""The auto-allocated topology: "get me a network"."""

from __future__ import annotations

from atoll.sql.transaction import Caller
from atoll.web import Call, ResponseBody, Route
from net.facade import Net
from net.service.extensions import topology


async def get_topology(net: Net, call: Call[None]) -> ResponseBody:
    """Show a project's auto-allocated network, creating it if needed; `fields=dry-run` checks."""
    owner = await _owner(net, call)
    if call.query.get("fields") == "dry-run":
        await net.read(owner, topology.default_external_network)
        id_ = "dry-run=pass"
    else:
        id_ = await net.write(owner, topology.allocate, owner.project_id)
    return {
        "auto_allocated_topology": {
            "id": id_,
            "project_id": owner.project_id,
            "tenant_id": owner.project_id,
        }
    }


async def delete_topology(net: Net, call: Call[None]) -> ResponseBody:
    """Delete a project's auto-allocated network and its router."""
    owner = await _owner(net, call)
    await net.write(owner, topology.remove, owner.project_id)
    return None


async def _owner(net: Net, call: Call[None]) -> Caller:
    project_id = call.path["project_id"]
    call.allow(project=project_id)
    return Caller(project_id=project_id, quotas=await net.identity.quotas("network", project_id))


_PATH = "/v2.0/auto-allocated-topology/{project_id}"
ROUTES = (
    Route("GET", _PATH, get_topology, "network:auto_allocate", is_change=True),
    Route("DELETE", _PATH, delete_topology, "network:auto_allocate", status=204),
)
