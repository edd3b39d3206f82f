"""The dashboard's settings."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from atoll.config import setting


@dataclass(frozen=True, slots=True, kw_only=True)
class DashboardSettings:
    """The web dashboard."""

    site_folder: Path | None = setting(
        None,
        "Folder with this site's customizations: `site.css`, `logo.svg` and `templates/` "
        "(docs/reference/dashboard.md).",
    )
