"""One attached volume: its file, its loop devices, and its way to the cluster."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from atoll.log import get_logger
from atoll.together import together
from atoll.world import Network
from storage.csi import loop, mounts
from storage.csi.errors import EXPECTED, CsiError
from storage.csi.export import Export
from storage.csi.relay import Relay
from storage.volume.client import VolumeClient
from storage.volume.errors import MissingError
from storage.volume.model import FAILOVER_TLS_NAME, AttachmentInfo
from storage.volume.printing import HOST_RECONNECT_S

CHECK_PAUSE_S: Final = 1.0
_TLS: Final = "--object=tls-creds-x509,id=tls,endpoint=client,dir=."

log = get_logger()


class Connection:
    """Serves a volume as a file in a folder.

    Attributes:
        export: the file.
        devices: its loop devices, by whether they are read-only.
    """

    def __init__(
        self, network: Network, client: VolumeClient, folder: Path, attachment: AttachmentInfo
    ) -> None:
        """The folder is named after the volume."""
        self.attachment = attachment
        self.devices: dict[bool, str] = {}
        self.ended = trio.Event()
        self._network = network
        self._client = client
        self._folder = folder
        self._volume = folder.name
        self._relay = Relay(network, attachment.addresses)
        self._scope = trio.CancelScope()
        # The daemon of a killed connector must not find it, and replay old writes.
        self._socket = folder / f"nbd-{os.getpid()}"
        nbd_client = {
            "driver": "nbd",
            "server": {"type": "unix", "path": self._socket.name},
            "export": attachment.export,
            "tls-creds": "tls",
            "tls-hostname": FAILOVER_TLS_NAME,
            "reconnect-delay": HOST_RECONNECT_S,
        }
        self.export = Export(folder, nbd_client, is_read_only=attachment.is_read_only)

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        """Serve until it is closed or revoked. From then on, all I/O fails."""
        is_started = False
        try:
            (self._folder / "ca-cert.pem").write_text(self.attachment.authority)
            async with together() as nursery:
                self._scope = nursery.cancel_scope
                nursery.start_soon(self._relay.run, await self._network.listen(str(self._socket)))
                await self.export.start(nursery, _TLS)
                is_started = True
                task_status.started()
                await self._watch()
        except Exception as error:  # the other volumes must not fail with it
            if not is_started:
                raise
            if self.devices:  # else it is being unstaged, and nbdfuse exits with its mount
                reason = str(error)
                log.error("volume disconnected; its I/O fails", volume=self._volume, reason=reason)
        finally:
            self.ended.set()

    async def close(self) -> None:
        """Stop the programs that serve the file."""
        self._scope.cancel()
        await self.ended.wait()

    async def resize(self) -> int:
        """Extend the devices to the volume's size, and return their size."""
        if self.export.size_bytes < (await self._client.get(self._volume)).size_bytes:
            await self.export.reopen()
        for device in self.devices.values():
            if mounts.size_of(device) < self.export.size_bytes:
                await loop.resize(device, self.export.size_bytes)
        return self.export.size_bytes

    async def _watch(self) -> None:
        """Raise once the attachment is revoked: processes that wait for I/O cannot be killed."""
        while True:
            await self._relay.interrupted.wait()
            self._relay.interrupted = trio.Event()
            try:
                current = await self._current_attachment()
            except EXPECTED as error:
                log.warning("cannot check an attachment", volume=self._volume, reason=str(error))
            else:
                if current is None:
                    raise CsiError("FAILED_PRECONDITION", "its attachment was revoked")
                self._relay.prefer(current.addresses)
            await trio.sleep(CHECK_PAUSE_S)

    async def _current_attachment(self) -> AttachmentInfo | None:
        with suppress(MissingError):
            for attachment in (await self._client.get(self._volume)).attachments:
                if attachment.export == self.attachment.export:
                    return attachment
        return None
