"""The address of CloudFormation's API, for `credentials.env`."""

from __future__ import annotations

from pathlib import Path

from atoll.config import Config
from atoll.control.addresses import url_for_clients
from atoll.registry import SERVICES
from atoll.world import World


def variables(config: Config, _data: Path, _world: World) -> dict[str, str]:
    """Return the endpoint variable for AWS clients; empty if the service is disabled."""
    url = url_for_clients(config, SERVICES, "cloudformation")
    return {"AWS_ENDPOINT_URL_CLOUDFORMATION": url} if url else {}
