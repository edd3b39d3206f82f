"""The paths of the ground layer's files within a cloud's data folder."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class DataFolder:
    """The data folder of a cloud.

    Attributes:
        root: the folder itself; `atoll up --data DIR`.
    """

    root: Path

    @property
    def run(self) -> Path:
        """The folder for files that are needed only while the processes run."""
        return self.root / "run"

    @property
    def lock(self) -> Path:
        """The lock that the supervisor holds."""
        return self.run / "lock"

    @property
    def role_locks(self) -> Path:
        """A folder of locks, each held by the process of one role instance."""
        return self.run / "roles"

    @property
    def socket(self) -> Path:
        """The socket on which the supervisor answers `atoll status`."""
        return self.run / "supervisor.sock"

    @property
    def bus(self) -> Path:
        """The socket with which agents on this machine reach the bus."""
        return self.run / "bus.sock"

    @property
    def agents(self) -> Path:
        """The folder of credentials, one for each role of agents."""
        return self.run / "agents"

    @property
    def forks(self) -> Path:
        """The socket of the process that forks roles."""
        return self.run / "forks.sock"

    @property
    def metrics(self) -> Path:
        """The folder of Prometheus values, with a file for each process and kind of metric."""
        return self.run / "metrics"

    @property
    def log(self) -> Path:
        """The file for standard output and error of a detached cloud."""
        return self.root / "log" / "atoll.log"

    @property
    def nodes(self) -> Path:
        """The list of nodes below this folder, if it belongs to several nodes."""
        return self.root / "nodes.json"

    def node(self, index: int) -> DataFolder:
        """Return the data folder of one of several nodes, counted from 0."""
        return DataFolder(self.root / f"node-{index + 1}")

    @property
    def config_file(self) -> Path:
        """The configuration that is read when `--config` is not given; it may be absent."""
        return self.root / "atoll.toml"
