"""Finds the cloud and the user for a command that calls the public APIs."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import click
from click.core import ParameterSource

from atoll.client.session import read_credentials
from atoll.data_folder import DataFolder
from atoll.errors import NotRunningError, OperatorError
from atoll.supervisor.lock import holder


def cloud_variables(data: Path) -> Mapping[str, str]:
    """Return the OS_* variables: the environment's, unless it has none or `--data` was typed.

    Raises:
        OperatorError: the data folder's are needed, and its cloud is stopped or has no identity.
    """
    context = click.get_current_context(silent=True)
    is_typed = context and context.get_parameter_source("data") is ParameterSource.COMMANDLINE
    if "OS_AUTH_URL" in os.environ and not is_typed:
        return os.environ
    folder = DataFolder(data.absolute())
    if holder(folder.lock) is None:
        raise NotRunningError(folder.root)
    variables = read_credentials(folder.credentials)
    if "OS_AUTH_URL" not in variables:
        raise OperatorError(f"the cloud in {folder.root} runs only the store; see --services")
    return variables
