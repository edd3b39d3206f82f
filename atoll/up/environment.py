"""The settings that `atoll up` reads from environment variables."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from atoll.errors import OperatorError
from atoll.secret_input import read_small_file

WEBHOOKS: Final = "ATOLL_WEBHOOKS"
"""The image passes MinIO's webhooks in this variable, because anybody can read a command line."""


def read_variable(environment: Mapping[str, str], name: str) -> str:
    """Return a variable, or the content of the file that NAME_FILE names; empty if neither is set.

    Raises:
        OperatorError: both are set, or the file is unreadable or empty.
    """
    value, file = environment.get(name, ""), environment.get(f"{name}_FILE", "")
    if value and file:
        raise OperatorError(f"{name} and {name}_FILE are both set; use only one")
    if not file:
        return value
    if not (value := read_small_file(Path(file)).strip()):
        raise OperatorError(f"{name}_FILE: {file} is empty")
    return value


def settings_in(environment: Mapping[str, str]) -> dict[str, object]:
    """Return the settings that variables give, by "section.setting"; raises OperatorError."""
    settings = {
        "provision.access_key": read_variable(environment, "ATOLL_ACCESS_KEY"),
        "provision.secret_key": read_variable(environment, "ATOLL_SECRET_KEY"),
        "provision.buckets": re.findall(r"[^,;\s]+", read_variable(environment, "ATOLL_BUCKETS")),
        "formation.secret": read_variable(environment, "ATOLL_CLUSTER_SECRET"),
        "s3.minio_webhook_targets": _json_in(environment, WEBHOOKS),
    }
    return {name: value for name, value in settings.items() if value}


def _json_in(environment: Mapping[str, str], name: str) -> object:
    try:
        return json.loads(environment.get(name) or "null")
    except ValueError as error:
        raise OperatorError(f"{name} is not valid JSON: {error}") from error
