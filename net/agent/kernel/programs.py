"""Runs the machine's programs, in this thread's namespace and never through a shell."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Sequence

DEADLINE_S = 120


class ProgramError(OSError):
    """A program failed; the message has its own words."""


def run(*command: str, lines: Sequence[str] = ()) -> str:
    """Return what a program prints, given the lines that it reads.

    Raises:
        ProgramError: it is not installed, fails, or does not end.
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
        raise ProgramError(f"{command[0]} did not end within {DEADLINE_S} s") from error
    if done.returncode:
        said = re.sub(
            r"Command failed -:(\d+)", lambda at: f"({lines[int(at[1]) - 1]})", done.stderr
        )
        raise ProgramError(f"{command[0]}: {' '.join(said.split())}")
    return done.stdout


def batch(program: str, lines: Sequence[str]) -> None:
    """Have a program of iproute2 carry out commands, up to the first that fails."""
    if lines:
        run(program, "-batch", "-", lines=lines)
