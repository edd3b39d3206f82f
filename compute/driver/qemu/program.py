"""What the installed QEMU is, and whether the processor's own virtualization works with it."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from subprocess import DEVNULL

import trio

from atoll.errors import OperatorError
from atoll.log import get_logger
from atoll.qmp import Codec, Greeting, Response
from compute.driver.qemu.folder import Accelerator
from compute.driver.qemu.users import KVM, GuestUsers
from compute.preflight import PROGRAM
from compute.settings import ComputeSettings

DEADLINE_S = 30.0
MISSING = f"{PROGRAM} is not installed: apt-get install qemu-system-x86"

_PORT = 0xF4
_WORD = 0x10
_SECTOR_SIZE_BYTES = 512
_BOOT_SECTOR = bytes(
    (0xB0, _WORD, 0xE6, _PORT, 0xFA, 0xF4)
)  # mov al, _WORD; out _PORT, al; cli; hlt
_EXIT_CODE = 2 * _WORD + 1  # as QEMU's isa-debug-exit has it

log = get_logger()


@dataclass(frozen=True, slots=True, kw_only=True)
class Program:
    """The installed QEMU, and how guests are made with it.

    Attributes:
        version: as (major, minor, micro).
        machine: the newest versioned type of machine, such as "pc-i440fx-7.2".
        accelerator: that guests run with.
        cpu: the model that they see.
    """

    version: tuple[int, int, int]
    machine: str
    accelerator: Accelerator
    cpu: str


async def examine(settings: ComputeSettings, users: GuestUsers) -> Program:
    """Return the QEMU that there is. On cancel: nothing is left running.

    Args:
        settings: what the operator wants.
        users: that guests run as.

    Raises:
        OperatorError: it is not installed, or does not work.
    """
    codec = Codec()
    questions = ("qmp_capabilities", "query-machines", "quit")
    asked = b"".join(codec.encode(question, {})[1] for question in questions)
    command = (PROGRAM, "-machine", "none", "-nodefaults", "-display", "none", "-qmp", "stdio")
    try:
        with trio.fail_after(DEADLINE_S):
            done = await trio.run_process(command, stdin=asked, capture_stdout=True, check=False)
    except FileNotFoundError as error:
        raise OperatorError(MISSING) from error
    except trio.TooSlowError as error:
        raise OperatorError(f"{PROGRAM} does not answer") from error
    said = list(codec.decode(done.stdout))
    version = next((one.version for one in said if isinstance(one, Greeting)), None)
    machines = next((one.value for one in said if isinstance(one, Response) and one.value), ())
    machine = next((one["name"] for one in machines if one.get("alias") == "pc"), None)
    if version is None or machine is None:
        raise OperatorError(f"{PROGRAM} does not say what it is")
    accelerator = await _choose(settings.accelerator, users)
    return Program(
        version=version, machine=machine, accelerator=accelerator, cpu=settings.cpu_model
    )


async def _choose(wanted: str, users: GuestUsers) -> Accelerator:
    """Return what guests are to run with."""
    if wanted == "tcg" or (wanted == "auto" and not KVM.exists()):
        return "tcg"
    if wanted == "kvm" or await runs_guests("kvm", users):
        return "kvm"
    log.warning("guests are emulated, as they cannot use the processor's virtualization", at=KVM)
    return "tcg"


async def runs_guests(
    accelerator: Accelerator, users: GuestUsers, boot_sector: bytes = _BOOT_SECTOR
) -> bool:
    """Return whether a guest of one instruction ends as it should. On cancel: it is ended.

    Args:
        accelerator: that it runs with; some machines offer one that leaves guests hanging.
        users: it runs as the first of them, who may have no access to it.
        boot_sector: what it does; by default it says that it is done.
    """
    disk = os.memfd_create("probe")
    try:
        os.pwrite(disk, boot_sector.ljust(_SECTOR_SIZE_BYTES - 2, b"\0") + b"\x55\xaa", 0)
        with trio.move_on_after(DEADLINE_S):
            done = await trio.run_process(
                [*users.command(0), *_probe(accelerator, Path(f"/proc/self/fd/{disk}"))],
                pass_fds=(disk,),
                stdin=DEVNULL,
                stdout=DEVNULL,
                stderr=DEVNULL,
                check=False,
            )
            return done.returncode == _EXIT_CODE
    finally:
        os.close(disk)
    return False


def _probe(accelerator: Accelerator, disk: Path) -> Sequence[str]:
    return (
        *(PROGRAM, "-nodefaults", "-no-user-config", "-display", "none", "-m", "16M"),
        *("-machine", "pc", "-accel", accelerator),
        *("-device", f"isa-debug-exit,iobase={_PORT:#x},iosize=1"),
        *("-drive", f"file={disk},if=floppy,format=raw,readonly=on,file.locking=off"),
    )
