"""Declares the compute service, connected to this cloud's image, volume and network services."""

from __future__ import annotations

from atoll.web import ServiceContext
from compute.api.service import service
from compute.clients.glance import Glance
from compute.clients.neutron import Neutron
from compute.defaults.first_start import create_defaults
from compute.facade import Clients
from identity.facade import Identity
from image.facade import Images
from net.facade import Net
from volume.facade import Volumes


def find_clients(context: ServiceContext) -> Clients:
    """Return the clients of the services that the compute service depends on.

    Raises:
        RefusedError: one of these services is not running.
    """
    return Clients(
        identity=context.service(Identity),
        images=Glance(context.service(Images)),
        volumes=context.service(Volumes),
        networks=Neutron(context.service(Net)),
    )


SERVICE = service(find_clients, create_defaults)
