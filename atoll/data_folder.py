"""The paths of the ground layer's files within a cloud's data folder."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from atoll.errors import OperatorError

DEFAULT_FOLDER = Path("atoll-data")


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
    def slots(self) -> Path:
        """A file of which each process that has the store open locks one byte."""
        return self.run / "slots"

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
        """The log of all processes; also the standard output and error of a detached cloud."""
        return self.root / "log" / "atoll.log"

    @property
    def access_log(self) -> Path:
        """The log with one line for each request."""
        return self.root / "log" / "access.log"

    @property
    def top(self) -> DataFolder:
        """The folder that `atoll up` was given: this one, or the one that holds several nodes."""
        parent = DataFolder(self.root.parent)
        return parent if self.root.name.startswith("node-") and parent.nodes.exists() else self

    @property
    def credentials(self) -> Path:
        """Shell variables for clients."""
        return self.root / "credentials.env"

    @property
    def last_start(self) -> Path:
        """The record of the flags with which the cloud was last started."""
        return self.root / "last-start.json"

    @property
    def tls(self) -> Path:
        """The folder of the certificates that `atoll up --tls` creates."""
        return self.root / "tls"

    @property
    def tls_authority(self) -> Path:
        """The certificate that clients must trust."""
        return self.tls / "authority.pem"

    @property
    def tls_authority_key(self) -> Path:
        """The authority's certificate and private key."""
        return self.tls / "authority-key.pem"

    @property
    def tls_server(self) -> Path:
        """The cloud's certificate and private key."""
        return self.tls / "server.pem"

    @property
    def node_certificate(self) -> Path:
        """The certificate that the cluster issued to this node, its key, and the authority's."""
        return self.root / "node.pem"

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


def refuse_minio_data(folder: Path) -> None:
    """Raise OperatorError if a folder is MinIO's: a store there would look as if all were lost."""
    if os.path.lexists(folder / ".minio.sys") and not os.path.lexists(folder / "cluster.json"):
        raise OperatorError(
            f"{folder} holds MinIO's data, which Atoll cannot read; nothing was changed. Run MinIO "
            "on it and Atoll on another folder, and then: atoll import run minio "
            "--from http://MINIO:9000 --user ACCESS_KEY --iam"
        )
