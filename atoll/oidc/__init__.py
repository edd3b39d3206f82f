"""The cloud as a relying party of OpenID Connect. STS, identity and the dashboard share it.

`settings` lists the providers, and the cloud connects to no others. `provider` fetches and caches a
provider's keys, `tokens` checks signatures and claims without I/O, and `code_flow` signs a browser
in.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, TypeAlias

if TYPE_CHECKING:
    from atoll.oidc.provider import Provider
    from atoll.oidc.settings import OidcSettings
    from atoll.world import World

Providers: TypeAlias = Mapping[str, "Provider"]
"""The configured providers by name."""


def load_providers(settings: OidcSettings, world: World) -> Providers:
    """Return the configured providers. It reads their files, but does not connect to them.

    Raises:
        ConfigError: a file cannot be used.
    """
    if not settings.providers:
        return {}
    from atoll.oidc.provider import Provider  # only now, because the JOSE library slows the start

    return {name: Provider(name, one, world) for name, one in settings.providers.items()}
