"""Reads secrets for commands from anywhere but the command line, which other users can see."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Final

import click

from atoll.errors import OperatorError
from atoll.text_files import decode_text

FILE_BYTES_MAX: Final = 2**20


def read_small_file(path: Path) -> str:
    """Return the text of a secret or a certificate, also from a pipe; raises OperatorError."""
    try:
        with path.open("rb") as file:
            if len(data := file.read(FILE_BYTES_MAX + 1)) > FILE_BYTES_MAX:
                raise ValueError(f"it is larger than {FILE_BYTES_MAX} bytes")
        return decode_text(data)
    except (OSError, ValueError) as error:
        raise OperatorError(f"{path}: {getattr(error, 'strerror', error)}") from error


def read_secret(
    path: Path | None, variable: str, prompt: str, option: str = "--secret-file"
) -> str:
    """Return the secret in an option's file or else in a variable, or ask for it on a terminal."""
    if path is not None:
        secret = read_small_file(path).strip()
    elif variable in os.environ or not sys.stdin.isatty():
        secret = os.environ.get(variable, "")
    else:
        secret = click.prompt(prompt, hide_input=True, err=True)
    if not secret or not secret.isprintable():
        raise OperatorError(f"give the secret, as one line, in {option} or in ${variable}")
    return secret
