"""The real registry and one line more: the library beside identity."""

from pathlib import Path

from atoll import registry
from atoll.config import Config
from atoll.control.bootstrap import plan
from atoll.registry import ASGI_SERVER, CONFIG_SECTIONS, METRIC_TABLES, ROLES, STORE
from atoll.roles import Bootstrap
from atoll.world import World

__all__ = ["ASGI_SERVER", "CONFIG_SECTIONS", "METRIC_TABLES", "ROLES", "STORE"]

SERVICES = {**registry.SERVICES, "library": (5999, "tests.atoll.library.api:SERVICE")}
OF_CONTROL = "atoll.control.bootstrap:prepare"  # which plans the services of the real registry
BOOTSTRAP = (
    *(one for one in registry.BOOTSTRAP if one != OF_CONTROL),
    "tests.atoll.web.beside_identity:prepare",
)


def prepare(config: Config, _data: Path, _world: World) -> Bootstrap:
    return plan(config, SERVICES)
