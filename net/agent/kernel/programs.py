"""Runs external programs in this thread's namespace, never through a shell."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Sequence

DEADLINE_S = 120


class ProgramError(OSError):
    """A program failed; the message contains its error output."""


def run(*command: str, lines: Sequence[str] = ()) -> str:
    """Run a program with `lines` as its input, and return its output.

    Raises:
        ProgramError: it is not installed, fails, or times out.
    """
    try:
        done = subprocess.run(
            command,
            input="".join(f"{line}\n" for line in lines),
            capture_output=True,
            text=True,
            errors="replace",
            cwd="/",
            timeout=DEADLINE_S,
            check=False,
        )
    except FileNotFoundError as error:
        raise ProgramError(f"{command[0]} is not installed on this host") from error
    except subprocess.TimeoutExpired as error:
        raise ProgramError(f"{command[0]} did not exit within {DEADLINE_S} s") from error
    if done.returncode:
        errors = re.sub(
            r"Command failed -:(\d+)", lambda at: f"({lines[int(at[1]) - 1]})", done.stderr
        )
        raise ProgramError(f"{command[0]}: {' '.join(errors.split())}")
    return done.stdout


def batch(program: str, lines: Sequence[str]) -> None:
    """Run commands in one process of an iproute2 program, stopping at the first failure."""
    if lines:
        run(program, "-batch", "-", lines=lines)
