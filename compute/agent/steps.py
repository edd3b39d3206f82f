"""Executes a plan's steps through the driver, fetching taps and config drives as needed."""

from __future__ import annotations

import os
from base64 import b64decode
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import ExitStack, asynccontextmanager

import trio

from atoll.agent.liveness import CALL_DEADLINE_S
from atoll.bus import Bus
from atoll.log import get_logger
from compute.agent import plan
from compute.agent.nvram import NvramSync
from compute.driver.interface import (
    DiskGranter,
    DiskMirrorer,
    Driver,
    DriverError,
    Found,
    Phase,
    Tap,
)
from compute.driver.streams import Buffered
from compute.protocol.desired_state import DRIVES, Guest

STARTS_AT_ONCE = 4

log = get_logger()

TakeTap = Callable[..., Awaitable[Tap]]
"""Takes a port id and optionally `queues`; returns the tap once its firewall rules are in place.

Raises `Failure`.
"""


class Steps:
    """Executes steps on one host's guests. Methods raise `DriverError` and `Failure`."""

    def __init__(
        self, cloud: str, driver: Driver, take_tap: TakeTap, bus: Bus, nvram: NvramSync
    ) -> None:
        self._nvram = nvram
        self._cloud = cloud
        self._driver = driver
        self._take_tap = take_tap
        self._bus = bus
        self._starts = trio.CapacityLimiter(STARTS_AT_ONCE)

    async def do(self, guest_id: str, step: plan.Step) -> None:
        """Execute one step. On cancel: it may be partly done, which the next pass detects."""
        driver = self._driver
        match step:
            case plan.Start(guest):
                await self._start(guest)
            case plan.Resume():
                await driver.resume(guest_id)
            case plan.Pause():
                await driver.pause(guest_id)
            case plan.Suspend():
                await driver.suspend(guest_id)
            case plan.PressPower():
                await driver.press_power(guest_id)
            case plan.CutPower():
                await driver.cut_power(guest_id)
            case plan.DeleteGuest():
                await driver.forget(guest_id)
            case plan.PlugDisk(disk):
                await driver.plug_disk(guest_id, disk)
            case plan.PlugPort(port_id, queues):
                async with self._taps([port_id], queues) as taps:
                    await driver.plug_port(guest_id, port_id, taps[port_id])
            case plan.Unplug(device_id):
                await driver.unplug(guest_id, device_id)
            case plan.Grow(vcpus, memory_mib):
                await driver.grow(guest_id, vcpus, memory_mib)
            case plan.GrowDisk(disk):
                await driver.grow_disk(guest_id, disk)
            case _:
                await self._mirror(guest_id, step)

    async def _mirror(self, guest_id: str, step: plan.MirrorStep) -> None:
        if not isinstance(driver := self._driver, DiskMirrorer):
            raise DriverError(guest_id, "its host's driver cannot swap volumes")
        match step:
            case plan.StartMirror(disk):
                await driver.start_mirror(guest_id, disk)
            case plan.SyncMirror(disk):
                await driver.sync_mirror(guest_id, disk.id)
            case plan.EndMirror(disk, switches):
                await driver.end_mirror(guest_id, disk, switches=switches)

    def sync_grants(self, guest: Guest, observed: Found) -> None:
        """Grant a guest its desired disks, and revoke the others once it has released them.

        A failure is only logged, because it must not keep the guest from stopping.
        """
        if not isinstance(self._driver, DiskGranter):
            return
        try:
            self._driver.grant_disks(guest)
            if observed.phase in (Phase.RUNNING, *plan.STOPPED):  # else its devices may be unknown
                keep = {disk.id for disk in guest.disks} | observed.devices | observed.halves
                self._driver.revoke_disks(guest.id, keep)
        except DriverError as error:
            log.warning("cannot update a guest's disk grants", guest=guest.id, reason=str(error))

    async def receive(self, guest: Guest, stream: Buffered) -> None:
        """Receive a migrating guest, after deleting what an earlier stay on this host left."""
        await self._driver.forget(guest.id)
        await self._nvram.restore(guest)
        async with self._taps(guest.ports, guest.tap_queues) as taps:
            await self._driver.receive(self._cloud, guest, taps, stream)

    async def _start(self, guest: Guest) -> None:
        drive = b""
        if guest.has_config_drive:
            response = await self._bus.call(
                DRIVES, {"server": guest.id}, deadline_s=CALL_DEADLINE_S
            )
            drive = b64decode(response["image"])
        await self._nvram.restore(guest)
        async with self._taps(guest.ports, guest.tap_queues) as taps, self._starts:
            await self._driver.start(self._cloud, guest, taps, drive)

    @asynccontextmanager
    async def _taps(self, port_ids: Iterable[str], queues: int) -> AsyncIterator[dict[str, Tap]]:
        taps: dict[str, Tap] = {}
        with ExitStack() as stack:
            for port_id in port_ids:
                options = {"queues": queues} if queues > 1 else {}
                tap = taps[port_id] = await self._take_tap(port_id, **options)
                for fd in (tap.fd, *tap.more_fds) if options else (tap.fd,):
                    stack.callback(os.close, fd)
            yield taps
