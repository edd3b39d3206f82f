"""What a device needs of its file system.

Holes, direct I/O and reads that do not wait are not tried: each use of them has a fallback.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from atoll.errors import RefusedError
from atoll.world import Disk, FileFeature

OPTIONAL: Final = frozenset((FileFeature.UNNAMED_FILES, FileFeature.EXCHANGING))


def check_file_system(disk: Disk, folder: Path) -> frozenset[FileFeature]:
    """Return the optional features that the file system of a folder lacks. Blocks.

    Raises:
        RefusedError: it lacks one that a device cannot work without.
    """
    missing = disk.missing_features(folder)
    if needed := [f"{name}: {reason}" for name, reason in missing.items() if name not in OPTIONAL]:
        raise RefusedError(
            f"{folder}: its file system lacks {'; and '.join(needed)}; use another file system, "
            "such as ext4 or XFS"
        )
    return frozenset(missing)
