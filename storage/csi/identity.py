"""The services that describe the driver: CSI's Identity, and the kubelet's Registration."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from atoll import __version__
from atoll.json_types import Json
from atoll.log import get_logger
from storage.csi.messages import Message

DRIVER: Final = "csi.atoll.internal"
_CONTROLLER_SERVICE = _ONLINE = {"value": 1}

log = get_logger()


class Identity:
    """The service csi.v1.Identity."""

    async def get_plugin_info(self, _: Message) -> Json:
        """Return the driver's name and version."""
        return {"name": DRIVER, "vendor_version": __version__}

    async def get_plugin_capabilities(self, _: Message) -> Json:
        """Return what the driver supports."""
        return {"capabilities": [{"service": _CONTROLLER_SERVICE}, {"volume_expansion": _ONLINE}]}

    async def probe(self, _: Message) -> None:
        """Succeed, even if the cluster is unreachable: a restart would not help then."""


class Registration:
    """The service pluginregistration.Registration, which saves each node a sidecar."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket

    async def get_info(self, _: Message) -> Json:
        """Return where the node service listens."""
        return {
            "type": "CSIPlugin",
            "name": DRIVER,
            "endpoint": str(self._socket.absolute()),
            "supported_versions": ["1.0.0"],
        }

    async def notify_registration_status(self, request: Message) -> None:
        """Log a failed registration."""
        if not request.plugin_registered:
            log.error("the kubelet did not register the driver", reason=request.error)
