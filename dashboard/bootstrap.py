"""The dashboard's lines of the start screen, and the link that signs in."""

from __future__ import annotations

from pathlib import Path

from atoll.config import Config
from atoll.control.addresses import url_for_clients, url_of_administrators
from atoll.registry import SERVICES
from atoll.roles import Bootstrap, ScreenLine
from atoll.world import World
from identity.bootstrap import create_sign_in_code

SERVICE = "dashboard"


def prepare(config: Config, _data: Path, _world: World) -> Bootstrap:
    """Return the lines for the start screen, if the dashboard is enabled."""
    url = url_for_clients(config, SERVICES, SERVICE)
    if not url:
        return Bootstrap()
    if own := url_of_administrators(config):  # elsewhere the link's user has no rights
        url = f"{own}/{SERVICE}"
    again = "{atoll} dashboard{data}   # prints a link that signs in once, within 10 minutes"
    return Bootstrap(
        screen=(
            ScreenLine("Dashboard", url, probe=f"{url}/sign-in", is_dashboard=True),
            ScreenLine("Sign in", again),
        )
    )


def sign_in_link(url: str, data: Path, world: World) -> str:
    """Return a new single-use link to the dashboard at a URL; raises DiskError."""
    return f"{url}/link#{create_sign_in_code(data, world)}"
