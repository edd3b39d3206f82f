"""What `atoll down` takes back: disks are served on when the cloud's processes have ended."""

from __future__ import annotations

from pathlib import Path

from atoll.world import World


def remove(data: Path, world: World) -> None:
    """End what serves the disks of this machine; the disks stay."""
    folder = data / "volume" / "exports"
    if names := world.disk.entries(folder):
        import trio

        from volume.driver.files.export import Export

        for name in names:
            trio.run(Export(folder / name, world).end)
