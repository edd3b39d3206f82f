"""Adds the EC2 endpoint to `credentials.env`."""

from __future__ import annotations

from pathlib import Path

from atoll.config import Config
from atoll.control.addresses import url_for_clients
from atoll.registry import SERVICES
from atoll.world import World


def variables(config: Config, _data: Path, _world: World) -> dict[str, str]:
    """Return the environment variable that gives AWS clients the endpoint, if EC2 is enabled."""
    url = url_for_clients(config, SERVICES, "ec2")
    return {"AWS_ENDPOINT_URL_EC2": url} if url else {}
