"""The record of how a cloud was last started.

With it, a start notices that it drops an address or TLS, and a refusal can give a command for a
restart that loses none of the running cloud's flags.
"""

from __future__ import annotations

import json
from collections.abc import Collection
from dataclasses import asdict, dataclass, field
from typing import Final

from atoll.config import Config, ServerSettings
from atoll.data_folder import DataFolder
from atoll.log import get_logger
from atoll.up.flags import Settings
from atoll.world import Disk, DiskError

VERSION: Final = 1
_TLS: Final = ("server.tls", "server.tls_certificate", "server.tls_key")
_ADDRESSES: Final = (
    "server.listen",
    "server.name",
    "control.listen",
    "control.admin_listen",
    "net.lan",
)

log = get_logger()


@dataclass(frozen=True, slots=True, kw_only=True)
class LastStart:
    """How a cloud was started.

    Attributes:
        flags: the settings that flags gave.
        access: the settings of addresses and TLS that flags or the file gave.
        config_file: the value of `--config`, if it was given.
        is_service: whether systemd started it.
    """

    flags: Settings = field(default_factory=dict)
    access: Settings = field(default_factory=dict)
    config_file: str = ""
    is_service: bool = False

    def dropped_by(self, config: Config, defaults: Collection[str] = ()) -> Settings:
        """Return the addresses and TLS settings of this start that a configuration lacks.

        Args:
            defaults: the settings that it has only because they are the node's defaults.
        """
        replaced = _TLS if config[ServerSettings].uses_tls else ()
        explicit = config.explicit().keys() - defaults
        return {
            name: value
            for name, value in self.access.items()
            if name not in explicit and name not in replaced and value
            if value != config.value(name) and not str(value).endswith(":0")
        }


def access_settings(config: Config) -> Settings:
    """Return the settings of addresses and TLS that are set explicitly."""
    return {name: value for name, value in config.explicit().items() if name in _TLS + _ADDRESSES}


def read_last_start(folder: DataFolder) -> LastStart:
    """Return the record. It only serves hints, so a missing or damaged one counts as empty."""
    try:
        fields = json.loads(folder.last_start.read_bytes())
        return LastStart(**fields["start"]) if fields["version"] == VERSION else LastStart()
    except (OSError, ValueError, KeyError, TypeError):
        return LastStart()


def write_last_start(disk: Disk, folder: DataFolder, start: LastStart) -> None:
    """Store the record, if there is space: a full disk must not prevent a start."""
    if read_last_start(folder) == start:
        return
    try:
        text = json.dumps({"version": VERSION, "start": asdict(start)}, indent=2, default=str)
        disk.replace(folder.last_start, text.encode() + b"\n")
    except (DiskError, OSError) as error:
        log.warning("cannot record the flags of this start", reason=str(error))
