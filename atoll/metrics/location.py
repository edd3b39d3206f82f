"""Where the processes of a node publish their metrics."""

from __future__ import annotations

from pathlib import Path

from atoll.config import Config, MetricsSettings
from atoll.data_folder import DataFolder


def metrics_folder(config: Config, data: Path) -> Path:
    """Return the folder for a data folder; each node of `--nodes N` has its own."""
    configured, folder = config[MetricsSettings].folder, DataFolder(data)
    return folder.metrics if configured is None else configured / data.relative_to(folder.top.root)
