"""Opens the sources of imports, and keeps their connections for later requests."""

from __future__ import annotations

from typing import Final

from atoll.crypto.cluster_secret import Secret
from atoll.world import World
from storage.importer.catalog import Catalog
from storage.importer.s3_source import S3Source
from storage.importer.source import Source, SourceAddress, SourceError
from storage.importer.swift_source import SwiftSource
from storage.proxy.engine import Engine

OPEN_MAX: Final = 16


def open_source(world: World, address: SourceAddress, secret: str) -> Source:
    """Return a source. It connects when it is first used."""
    return (SwiftSource if address.kind == "swift" else S3Source)(world, address, secret)


class Sources:
    """The open sources of one process."""

    def __init__(self, engine: Engine, cluster_secret: Secret) -> None:
        self._world = engine.world
        self._catalog = Catalog(engine)
        self._cluster_secret = cluster_secret
        self._open: dict[str, Source] = {}

    async def of(self, name: str) -> Source:
        """Return the source of an import, with its present address and secret.

        Raises:
            SourceError: there is no such import.
        """
        revision = await self._catalog.source_revision(name)
        if revision in self._open:
            return self._open[revision]
        job = await self._catalog.find(name)
        if job is None:
            raise SourceError(f"there is no import {name}")
        if len(self._open) >= OPEN_MAX:
            await self._open.pop(next(iter(self._open))).aclose()
        secret = self._catalog.unseal(self._cluster_secret, job)
        return self._open.setdefault(revision, open_source(self._world, job.source, secret))

    async def aclose(self) -> None:
        """Close all connections."""
        while self._open:
            await self._open.popitem()[1].aclose()
