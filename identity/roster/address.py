"""The address at which clients log in."""

from __future__ import annotations

from atoll.config import Config
from atoll.control.addresses import listening, origin_of, requested_services
from atoll.registry import SERVICES
from identity.defaults import NAME
from identity.settings import IdentitySettings


def auth_url(config: Config) -> str:
    """Return the URL that clients use to log in; empty if identity does not run anywhere."""
    if config[IdentitySettings].home:
        return f"{config[IdentitySettings].home.rstrip('/')}/v3"
    enabled = requested_services(config)  # `control` checks whether these services exist
    if enabled is not None and NAME not in enabled:
        return ""
    return f"{origin_of(config, listening(config, SERVICES, (NAME,))[0])}/{NAME}/v3"
