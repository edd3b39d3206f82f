"""A registry whose one service is the library."""

from pathlib import Path

from atoll.config import Config
from atoll.control.bootstrap import plan
from atoll.registry import ASGI_SERVER, CONFIG_SECTIONS, METRIC_TABLES, ROLES, STORE
from atoll.roles import Bootstrap
from atoll.world import World

__all__ = ["ASGI_SERVER", "CONFIG_SECTIONS", "METRIC_TABLES", "ROLES", "STORE"]

SERVICES = {"library": (5999, "tests.atoll.library.api:SERVICE")}
BOOTSTRAP = ("storage.processes.planning:prepare", "tests.atoll.control.library_registry:prepare")


def prepare(config: Config, _data: Path, _world: World) -> Bootstrap:
    return plan(config, SERVICES)
