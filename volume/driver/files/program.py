"""Runs external programs, and turns their failures into DriverError."""

from __future__ import annotations

from pathlib import Path

import trio

from volume.driver.interface import DriverError


async def run(*command: str | Path, deadline_s: float, folder: Path | None = None) -> None:
    """Run a program in `folder` and wait for it. On cancel: it is terminated.

    Raises:
        DriverError: it exceeds the deadline, or fails; the message is its last line of stderr.
    """
    with trio.move_on_after(deadline_s) as scope:
        done = await trio.run_process(command, cwd=folder, capture_stderr=True, check=False)
    if scope.cancelled_caught:
        raise DriverError(f"{command[0]} did not finish within {deadline_s:g} s.")
    if done.returncode:
        lines = (done.stderr or b"").decode(errors="replace").strip().splitlines()
        raise DriverError(lines[-1] if lines else f"{command[0]}: exit code {done.returncode}")
