"""Translates the variables of MinIO and of Bitnami's image.

A variable that restricts access to the data is obeyed or refused; any other may be ignored with a
warning. Functions raise OperatorError.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import click

from atoll.errors import OperatorError
from atoll.up.environment import WEBHOOKS, read_variable
from storage.minio.webhooks import read_webhooks

FOLDER_VARIABLES: Final = ("MINIO_VOLUMES", "MINIO_DATA_DIR")
BITNAMI_CERTS: Final = Path("/certs")
MORE_DISKS: Final = "list disks and nodes as in: server http://node{1...4}/data{1...2}"
_CERTIFICATE: Final = "public.crt"
_KEY: Final = "private.key"
_TLS_SUFFIXES: Final = (".cer", ".cert", ".crt", ".der", ".key", ".p12", ".pem", ".pfx")
_SECRETS: Final = Path("/run/secrets")
"""MinIO looks here for a file that is named without a folder."""
_ALIASES: Final = {
    "ATOLL_ACCESS_KEY": ("MINIO_ROOT_USER", "MINIO_ACCESS_KEY"),
    "ATOLL_SECRET_KEY": ("MINIO_ROOT_PASSWORD", "MINIO_SECRET_KEY"),
    "ATOLL_BUCKETS": ("MINIO_DEFAULT_BUCKETS",),
}
_REGIONS: Final = ("MINIO_SITE_REGION", "MINIO_REGION_NAME", "MINIO_REGION")
_COMPATIBLE: Final = {
    *(name + end for names in _ALIASES.values() for name in names for end in ("", "_FILE")),
    *_REGIONS,
    *("MINIO_ADDRESS", "MINIO_CONSOLE_ADDRESS", "MINIO_BROWSER", "MINIO_DOMAIN"),
    "MINIO_SERVER_URL",
}
"""These turn on `s3.minio_compatibility`. One more would change the keys of an existing store."""
_OBEYED: Final = _COMPATIBLE | {
    name + end
    for name in (
        *FOLDER_VARIABLES,
        *("MINIO_API_CORS_ALLOW_ORIGIN", "MINIO_BROWSER", "MINIO_SCHEME", "MINIO_CERTS_DIR"),
        "MINIO_PROMETHEUS_AUTH_TYPE",
    )
    for end in ("", "_FILE")
}


def _is_on(value: str) -> bool:
    return value.lower() not in ("off", "false", "f", "0", "no", "disable", "disabled")


def is_several_folders(value: str) -> bool:
    """Return whether a folder's name is MinIO's notation for several disks or nodes."""
    return "..." in value or "://" in value


_AUTHORIZER: Final = "express its rules as IAM policies"
_KEY_SERVER: Final = "keep the master key in Vault, as in docs/how-to/vault.md"
_REFUSED: Final[Mapping[str, tuple[Callable[[str], bool], str]]] = {
    "MINIO_KMS_AUTO_ENCRYPTION": (_is_on, "give each bucket a default encryption"),
    "MINIO_KMS_KES_ENDPOINT": (bool, _KEY_SERVER),
    "MINIO_KMS_SERVER": (bool, _KEY_SERVER),
    "MINIO_API_ROOT_ACCESS": (
        lambda value: not _is_on(value),
        "give the root user a password that nobody else knows",
    ),
    "MINIO_POLICY_PLUGIN_URL": (bool, _AUTHORIZER),
    "MINIO_POLICY_OPA_URL": (bool, _AUTHORIZER),
    "MINIO_IAM_OPA_URL": (bool, _AUTHORIZER),
    "MINIO_WORM": (_is_on, "create buckets with Object Lock"),
    "MINIO_INTERFACE": (bool, "give the interface's address to --address and --console-address"),
    "MINIO_DISTRIBUTED_MODE_ENABLED": (_is_on, MORE_DISKS),
    "MINIO_VOLUMES": (lambda value: is_several_folders(value) or " /" in value, MORE_DISKS),
    # The file may set any of the others.
    "MINIO_CONFIG_ENV_FILE": (os.path.isfile, "pass the file's variables to the container"),
}
"""Variable → whether a value is unsafe to ignore, and what replaces it."""


def warn(message: str) -> None:
    """Print a warning; the log does not exist yet."""
    click.echo(f"atoll: warning: {message}", err=True)


def variable(environment: Mapping[str, str], name: str) -> str:
    """Return a variable, or the content of the file in NAME_FILE; empty if neither is set."""
    file = environment.get(f"{name}_FILE")
    if file and name.startswith("MINIO_") and not Path(file).exists():
        environment = {**environment, f"{name}_FILE": str(_SECRETS / file)}
    return read_variable(environment, name)


def translate(original: Mapping[str, str]) -> dict[str, str]:
    """Return an environment with the values of MinIO's variables under Atoll's names."""
    for name, (is_unsafe, remedy) in _REFUSED.items():
        if (value := variable(original, name)) and is_unsafe(value):
            shown = f"{name}={value}" if value.isalnum() else name  # a URL may have a password
            raise OperatorError(f"{shown} is not supported; unset it, and {remedy}")
    webhooks, explained = read_webhooks(original, warn)
    for name in sorted(original.keys() - _OBEYED - explained):
        if name.startswith("MINIO_KMS_SECRET_KEY"):
            warn(f"{name} has no effect in Atoll, which keeps its master key in the data folder")
        elif name.startswith("MINIO_"):
            warn(f"{name} has no effect in Atoll")
    environment = {name: value for name, value in original.items() if not name.startswith("MINIO_")}
    if webhooks:
        environment[WEBHOOKS] = json.dumps(webhooks)
    for own, aliases in _ALIASES.items():
        values = (variable(original, name) for name in (own, *aliases))
        environment[own] = next(filter(None, values), "")
        environment.pop(f"{own}_FILE", None)
    if not (environment["ATOLL_ACCESS_KEY"] and environment["ATOLL_SECRET_KEY"]):
        raise OperatorError(
            "there is no default password; set ATOLL_ACCESS_KEY and ATOLL_SECRET_KEY, or "
            "MINIO_ROOT_USER and MINIO_ROOT_PASSWORD"
        )
    return environment


def read_settings(environment: Mapping[str, str], console_address: str) -> dict[str, object]:
    """Return the settings that the variables stand for, except for those of TLS."""
    settings: dict[str, object] = {"control.services": ["storage"]}
    if _is_on(variable(environment, "MINIO_BROWSER")):
        settings = {"control.services": ["dashboard"], "control.listen": console_address}
    if any(map(environment.get, _COMPATIBLE)):
        settings["s3.minio_compatibility"] = True
    if region := next(filter(None, map(environment.get, _REGIONS)), None):
        settings["s3.region"] = region
    if url := environment.get("MINIO_SERVER_URL"):
        settings["swift.storage_url"] = url.rstrip("/")
    if domains := environment.get("MINIO_DOMAIN"):
        settings["s3.domains"] = [one.strip() for one in domains.lower().split(",")]
    if origins := variable(environment, "MINIO_API_CORS_ALLOW_ORIGIN"):
        # An empty list would select the default, which allows every origin.
        settings["s3.cors_origins"] = origins.replace(",", " ").split() or [origins]
    if auth_type := variable(environment, "MINIO_PROMETHEUS_AUTH_TYPE").lower():
        if auth_type not in ("jwt", "public"):
            message = f"MINIO_PROMETHEUS_AUTH_TYPE must be jwt or public, not {auth_type!r}"
            warn(f"{message}; the metrics need a token")
        settings["s3.minio_metrics_public"] = auth_type == "public"
    return settings


def read_tls_settings(
    environment: Mapping[str, str], certs_dir: str | None, *, is_bitnami: bool
) -> dict[str, object]:
    """Return the settings for the first folder that has certificates; none for plain HTTP."""
    scheme = variable(environment, "MINIO_SCHEME").lower()
    if scheme not in ("", "http", "https"):
        raise OperatorError(f"MINIO_SCHEME must be http or https, not {scheme!r}")
    bitnami_dir = variable(environment, "MINIO_CERTS_DIR")
    if certs_dir is None and (scheme == "https" or (is_bitnami and not scheme)):
        folder = Path(bitnami_dir or BITNAMI_CERTS)
        if (folder / _CERTIFICATE).exists():
            return _tls_settings(folder)
    elif bitnami_dir:
        warn("MINIO_CERTS_DIR has no effect with --certs-dir, or without MINIO_SCHEME=https")
    folder = Path(certs_dir or f"{environment.get('HOME', '')}/.minio/certs")
    if _has_tls_files(folder) if certs_dir else os.path.lexists(folder / _CERTIFICATE):
        return _tls_settings(folder)
    if scheme == "https":
        expected = certs_dir or bitnami_dir or BITNAMI_CERTS
        raise OperatorError(f"MINIO_SCHEME=https needs {_CERTIFICATE} and {_KEY} in {expected}")
    if certs_dir:  # MinIO's Helm chart names the folder even without TLS
        warn(f"{certs_dir} has no certificate; serving HTTP without TLS")
    return {}


def _tls_settings(folder: Path) -> dict[str, object]:
    return {
        "server.tls_certificate": f"{folder / _CERTIFICATE}",
        "server.tls_key": f"{folder / _KEY}",
    }


def _has_tls_files(folder: Path) -> bool:
    """Return whether a folder is meant for TLS. A misnamed certificate must not lead to HTTP."""
    try:
        return any(path.suffix.lower() in _TLS_SUFFIXES for path in folder.iterdir())
    except FileNotFoundError:
        return False
