"""The destinations that `atoll replication add-target` stores for all nodes."""

from __future__ import annotations

from typing import Final

from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer
from storage.model.features import SITES
from storage.node.documents import ATTEMPTS_MAX, ClusterDocument
from storage.proxy.engine import Engine

_DOCUMENT: Final = ClusterDocument("replication-targets", "application/x-atoll-targets-1")
_CONTEXT: Final = "atoll 2026 replication targets"


async def stored_arns(engine: Engine) -> list[str]:
    """Return the names of the stored targets."""
    return list((await _DOCUMENT.read(engine))[0] or ())


class StoredTargets:
    """Maps ARNs to URLs, as `s3.replication_targets` does. The URLs are sealed."""

    def __init__(self, engine: Engine, cluster_secret: Secret) -> None:
        self._engine = engine
        self._sealer = Sealer(cluster_secret, _CONTEXT, engine.world.random)

    async def read(self) -> dict[str, str]:
        """Return all targets."""
        sealed, _ = await _DOCUMENT.read(self._engine)
        return {
            arn: self._sealer.open(bytes.fromhex(url), arn.encode()).decode()
            for arn, url in (sealed or {}).items()
        }

    async def write(self, arn: str, url: str | None) -> None:
        """Add or replace a target, or remove it if the URL is None."""
        await self._engine.features.activate(SITES)
        for _ in range(ATTEMPTS_MAX):
            stored, write_id = await _DOCUMENT.read(self._engine)
            sealed = {name: value for name, value in (stored or {}).items() if name != arn}
            if url is not None:
                sealed[arn] = self._sealer.seal(url.encode(), arn.encode()).hex()
            if await _DOCUMENT.replace(self._engine, sealed, write_id):
                return
        raise _DOCUMENT.contended()
