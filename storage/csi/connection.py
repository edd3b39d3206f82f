"""One attached volume as a file, served through FUSE by its own qemu-storage-daemon.

QEMU repeats the requests in flight after it reconnects, and needs no kernel module for NBD.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from atoll.log import get_logger
from atoll.qmp import open_monitor
from atoll.together import together
from atoll.world import Network
from storage.csi import mounts
from storage.csi.errors import EXPECTED, CsiError
from storage.csi.relay import Relay
from storage.volume.client import VolumeClient
from storage.volume.errors import MissingError
from storage.volume.model import FAILOVER_TLS_NAME, AttachmentInfo
from storage.volume.printing import HOST_RECONNECT_S

DISK: Final = "disk"
START_S: Final = 60.0
POLL_S: Final = 0.02
CHECK_PAUSE_S: Final = 1.0
_DAEMON: Final = (  # paths are relative, because those of sockets must be short
    "qemu-storage-daemon",
    "--chardev=socket,id=qmp,path=qmp,server=on,wait=off",
    "--monitor=chardev=qmp",
    "--object=tls-creds-x509,id=tls,endpoint=client,dir=.",
    "--pidfile=pid",
)

log = get_logger()


class Connection:
    """Serves the file `DISK` in a folder.

    Attributes:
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

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        """Serve until it is closed or revoked. From then on, all I/O fails."""
        folder, is_started = self._folder, False
        try:
            await mounts.unmount(folder / DISK, "--force", "--lazy")
            (folder / "pid").unlink(missing_ok=True)
            (folder / "ca-cert.pem").write_text(self.attachment.authority)
            (folder / DISK).touch(0o600)
            async with together() as nursery:
                self._scope = nursery.cancel_scope
                nursery.start_soon(self._relay.run, await self._network.listen(str(self._socket)))
                nursery.start_soon(self._run_daemon)
                await self._export()
                is_started = True
                task_status.started()
                await self._watch()
        except Exception as error:  # the other volumes must not fail with it
            if not is_started:
                raise
            log.error("volume disconnected; its I/O fails", volume=self._volume, reason=str(error))
        finally:
            self.ended.set()

    async def close(self) -> None:
        """Stop the daemon."""
        self._scope.cancel()
        await self.ended.wait()

    async def resize(self) -> int:
        """Extend the file and its devices to the volume's size, and return that."""
        size_bytes = (await self._client.get(self._volume)).size_bytes
        if any(mounts.size_of(device) < size_bytes for device in self.devices.values()):
            # NBD sends the size only to a new connection, which QEMU opens for the next request.
            self._relay.disconnect()
            read = (f"if={self._folder / DISK}", "of=/dev/null", "iflag=direct", "count=1")
            await mounts.run("dd", *read)
            async with open_monitor(self._folder / "qmp") as monitor:
                await monitor.execute("block_resize", {"node-name": DISK, "size": size_bytes})
            await mounts.run("stat", "--cached=never", self._folder / DISK)
            for device in self.devices.values():
                await mounts.run("losetup", "--set-capacity", device)
        return size_bytes

    async def _run_daemon(self) -> None:
        async def kill(process: trio.Process) -> None:
            process.kill()  # after SIGTERM, it would wait for its requests

        done = await trio.run_process(_DAEMON, cwd=self._folder, check=False, deliver_cancel=kill)
        raise CsiError("INTERNAL", f"{_DAEMON[0]} exited with status {done.returncode}")

    async def _export(self) -> None:
        """Configure the daemon through QMP, because any user can read a command line."""
        with trio.move_on_after(START_S):
            while not (self._folder / "pid").exists():
                await trio.sleep(POLL_S)
        client = {
            "driver": "nbd",
            "node-name": DISK,
            "server": {"type": "unix", "path": self._socket.name},
            "export": self.attachment.export,
            "tls-creds": "tls",
            "tls-hostname": FAILOVER_TLS_NAME,
            "reconnect-delay": HOST_RECONNECT_S,
            "read-only": self.attachment.is_read_only,
            "discard": "unmap",
        }
        export = {
            "type": "fuse",
            "id": "file",
            "node-name": DISK,
            "mountpoint": str(self._folder / DISK),
            "writable": not self.attachment.is_read_only,
        }
        async with open_monitor(self._folder / "qmp") as monitor:
            await monitor.execute("blockdev-add", client, deadline_s=START_S)
            await monitor.execute("block-export-add", export, deadline_s=START_S)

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
