"""Servers as a service of the cloud, made with its own images, volumes and networks."""

from __future__ import annotations

from atoll.web import ServiceContext
from compute.api.service import service
from compute.beginning import begin
from compute.glance import Glance
from compute.neutron import Neutron
from compute.service.compute import Neighbours
from identity.service.identity import Identity
from image.asking import Images
from net.service.net import Net
from volume.volumes import Volumes


def find_neighbours(context: ServiceContext) -> Neighbours:
    """Return the services that servers are made with.

    Raises:
        RefusedError: one of them does not run.
    """
    return Neighbours(
        identity=context.service(Identity),
        images=Glance(context.service(Images)),
        volumes=context.service(Volumes),
        networks=Neutron(context.service(Net)),
    )


SERVICE = service(find_neighbours, begin)
