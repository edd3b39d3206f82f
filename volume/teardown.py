"""The volume part of `atoll down`: stops exports, which outlive the cloud's own processes."""

from __future__ import annotations

from pathlib import Path

from atoll.world import World


def remove(data: Path, world: World) -> None:
    """Stop this host's export processes. The disks are kept."""
    folder = data / "volume" / "exports"
    if names := world.disk.entries(folder):
        import trio

        from volume.driver.files.export import Export

        for name in names:
            trio.run(Export(folder / name, world).end)
