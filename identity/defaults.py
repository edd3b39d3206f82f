"""Names of what every cloud has from its first start, and the initial passwords."""

from __future__ import annotations

from typing import NamedTuple

NAME = "identity"
"""Name of the service, in the registry and in URLs."""
DEFAULT_DOMAIN_ID = "default"
ADMIN = "admin"
"""Name of the first administrator and of their project."""
DEMO = "demo"
"""Name of the first ordinary user and of their project.

It is also the project's id. So the project has the same storage account as the first user of a
store without identity.
"""

NAME_LENGTH_MAX = 255
SHORT_NAME_LENGTH_MAX = 64
"""Limit for the names of projects and domains."""


class Passwords(NamedTuple):
    """The long random passwords of the users `admin` and `demo`."""

    admin: str
    demo: str
