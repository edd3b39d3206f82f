"""Servers as a service of the cloud, made with its own images, volumes and networks."""

from __future__ import annotations

from atoll.web import ServiceContext
from compute.api.service import service
from compute.clients.glance import Glance
from compute.clients.neutron import Neutron
from compute.defaults.first_start import begin
from compute.facade import Clients
from identity.facade import Identity
from image.facade import Images
from net.facade import Net
from volume.facade import Volumes


def find_clients(context: ServiceContext) -> Clients:
    """Return the services that servers are made with.

    Raises:
        RefusedError: one of them does not run.
    """
    return Clients(
        identity=context.service(Identity),
        images=Glance(context.service(Images)),
        volumes=context.service(Volumes),
        networks=Neutron(context.service(Net)),
    )


SERVICE = service(find_clients, begin)
