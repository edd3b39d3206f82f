"""Which server has which port.

The table of interfaces alone decides that. A port's `device_id` never does: tenants can write it.
"""

from __future__ import annotations

from collections.abc import Collection

from sqlalchemy import ColumnElement, select

from compute import model
from compute.errors import MissingError
from compute.networks import Interfaces
from compute.service.servers import INTERFACES, PLANNED
from compute.service.work import Ref, Work


def of_server(work: Work, server_id: str) -> Interfaces:
    """Return the ports of a server, for a request to the network service."""
    (project_id,) = work.column(select(model.servers.c.project_id).filter_by(id=server_id))
    port_ids = [row["id"] for row in of_servers(work, [server_id])]
    return Interfaces(server_id=server_id, project_id=project_id, port_ids=port_ids)


def of_servers(work: Work, server_ids: Collection[str]) -> list[Ref]:
    """Return the interfaces of servers, each server's in their order."""
    return _plugged(work, INTERFACES.c.server_id.in_(list(server_ids)))


def of_ports(work: Work, project_id: str, port_ids: Collection[str]) -> dict[str, Ref]:
    """Return the interfaces of those ports that a project's servers have, by the port's id."""
    is_own = model.servers.c.project_id == project_id
    return {row["id"]: row for row in _plugged(work, is_own, INTERFACES.c.id.in_(list(port_ids)))}


def server_at(work: Work, project_id: str, port_id: str) -> str:
    """Return the id of the project's server that has a port.

    Raises:
        MissingError: none has it.
    """
    found = of_ports(work, project_id, [port_id])
    if not found:
        raise MissingError(f"Port {port_id} is not attached to a server.")
    return str(found[port_id]["server_id"])


def _plugged(work: Work, *conditions: ColumnElement[bool]) -> list[Ref]:
    statement = (
        select(*INTERFACES.c["id", "server_id", "number"])
        .join(model.servers, model.servers.c.id == INTERFACES.c.server_id)
        .where(INTERFACES.c.state != PLANNED, *conditions)
    )
    return work.rows(statement.order_by(INTERFACES.c.number))
