"""What an operator can set about the dashboard."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from atoll.config import setting


@dataclass(frozen=True, slots=True, kw_only=True)
class DashboardSettings:
    """The pages for browsers."""

    site_folder: Path | None = setting(
        None,
        "Folder with what this site has of its own: `site.css`, `logo.svg` and `templates/` "
        "(docs/reference/dashboard.md).",
    )
