"""Translates MinIO's variables for webhooks into the setting `s3.minio_webhook_targets`."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final

_PREFIX: Final = "MINIO_NOTIFY_WEBHOOK_"
_VARIABLE: Final = re.compile(rf"{_PREFIX}(?:ENABLE|ENDPOINT|AUTH_TOKEN)(_[^:]+)?")
_ON: Final = ("on", "true", "t", "1", "yes", "enable", "enabled")
_OFF: Final = ("off", "false", "f", "0", "no", "disable", "disabled", "")


def read_webhooks(
    environment: Mapping[str, str], warn: Callable[[str], None]
) -> tuple[dict[str, dict[str, str]], set[str]]:
    """Return the enabled webhooks by name, and the variables that need no further warning.

    An invalid value only disables its webhook: a store that ran with it must keep starting.
    """
    matches = [match for match in map(_VARIABLE.fullmatch, environment) if match]
    webhooks = {}
    for suffix in sorted({match[1] or "" for match in matches}):
        if webhook := _read_webhook(environment, suffix, warn):
            webhooks[suffix[1:] or "_"] = webhook
    return webhooks, {match[0] for match in matches}


def _read_webhook(
    environment: Mapping[str, str], suffix: str, warn: Callable[[str], None]
) -> dict[str, str] | None:
    from storage.s3.settings import check_auth_token, check_endpoint  # slow, and rarely needed

    enable, endpoint, token = (
        f"{_PREFIX}{field}{suffix}" for field in ("ENABLE", "ENDPOINT", "AUTH_TOKEN")
    )
    state = environment.get(enable, "").lower()
    if state not in _ON + _OFF:
        warn(f"{enable} must be on or off, not {state!r}; the webhook is disabled")
        return None
    if state in _OFF:
        for name in filter(environment.get, (endpoint, token)):
            warn(f"{name} has no effect without {enable}=on")
        return None
    if not environment.get(endpoint):
        warn(f"{enable} has no effect without {endpoint}")
        return None
    for name, check in ((endpoint, check_endpoint), (token, check_auth_token)):
        if problem := check(environment.get(name, "").strip()):
            warn(f"{name} {problem}; the webhook is disabled")
            return None
    return {
        "endpoint": environment[endpoint].strip(),
        "auth_token": environment.get(token, "").strip(),
    }
