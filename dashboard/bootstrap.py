"""Adds the dashboard's URL to the start screen of `atoll up`."""

from __future__ import annotations

from pathlib import Path

from atoll.config import Config
from atoll.control.addresses import enabled_services, listening, scheme_of
from atoll.registry import SERVICES
from atoll.roles import Bootstrap
from atoll.world import World
from atoll.world.own_address import reachable
from identity.bootstrap import clouds_file
from identity.defaults import DEMO

SERVICE = "dashboard"


def prepare(config: Config, data: Path, _world: World) -> Bootstrap:
    """Return the lines for the start screen, if the dashboard is enabled."""
    names = enabled_services(config, SERVICES)
    if SERVICE not in names:
        return Bootstrap()
    (address,) = listening(config, SERVICES, names)
    url = f"{scheme_of(config)}://{reachable(address)}/{SERVICE}"
    passwords = clouds_file(data)
    return Bootstrap(
        screen=(f"Browse   {url}", f"         as {DEMO}, whose password is in {passwords}")
    )
