"""The paths of identity's files below a data folder. Its tables are elsewhere."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from atoll.data_folder import DataFolder


@dataclass(frozen=True, slots=True)
class IdentityFolder:
    """Identity's part of a data folder.

    Attributes:
        root: the data folder.
    """

    root: Path

    @classmethod
    def of_node(cls, data: Path) -> IdentityFolder:
        """Return the folder that a node uses: its own, or the one that nodes on a machine share."""
        of_all = DataFolder(data.parent)
        return cls(of_all.root if of_all.nodes.exists() else data)

    @property
    def roster(self) -> Path:
        """The path of the roster, from which storage workers validate tokens and access keys."""
        return self.root / "identity" / "roster"

    @property
    def leases(self) -> Path:
        """Whether a worker's grants rest on the roster; see `LeaseNotice`."""
        return self.roster / "leases"

    @property
    def users(self) -> Path:
        """Where earlier versions kept the users and groups of the driver `kvs`."""
        return self.root / "identity" / "users"

    @property
    def sign_in_codes(self) -> Path:
        """The folder of the sign-in links that have not been used yet."""
        return DataFolder(self.root).run / "sign-in"

    @property
    def clouds(self) -> Path:
        """The configuration file for OpenStack's clients."""
        return self.root / "clouds.yaml"
