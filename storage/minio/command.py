"""The image's `minio server`: translates MinIO's arguments and variables, and runs `atoll up`."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import click

from atoll.cli import run
from atoll.cluster import FILE_NAME as CLUSTER_FILE
from atoll.data_folder import refuse_minio_data
from atoll.errors import OperatorError
from atoll.up.environment import read_variable

SUBFOLDER: Final = ".atoll"
"""The data folder within a volume, whose own root may belong to another user."""
_ALIASES: Final = {
    "ATOLL_ACCESS_KEY": ("MINIO_ROOT_USER", "MINIO_ACCESS_KEY"),
    "ATOLL_SECRET_KEY": ("MINIO_ROOT_PASSWORD", "MINIO_SECRET_KEY"),
    "ATOLL_BUCKETS": ("MINIO_DEFAULT_BUCKETS",),
}
_REGIONS: Final = ("MINIO_SITE_REGION", "MINIO_REGION_NAME", "MINIO_REGION")
_KNOWN: Final = {
    *(name + end for names in _ALIASES.values() for name in names for end in ("", "_FILE")),
    *_REGIONS,
    *("MINIO_ADDRESS", "MINIO_CONSOLE_ADDRESS", "MINIO_BROWSER", "MINIO_DOMAIN"),
    "MINIO_SERVER_URL",
}
_PROTECTIONS: Final = (
    ("MINIO_KMS_AUTO_ENCRYPTION", True, "give each bucket a default encryption"),
    ("MINIO_API_ROOT_ACCESS", False, "give the root user a password that nobody else knows"),
)
"""Switches that are unsafe to ignore: the name, the value that protects, and what replaces it."""
_SECRETS: Final = Path("/run/secrets")
"""MinIO looks here for a file that is named without a folder."""


@click.group()
def minio() -> None:
    """Atoll, with the command line of MinIO."""


@minio.command()
@click.argument("folders", nargs=-1, required=True, metavar="FOLDER")
@click.option("--address", default=":9000", envvar="MINIO_ADDRESS", help="Address of S3.")
@click.option(
    "--console-address", default=":9001", envvar="MINIO_CONSOLE_ADDRESS", help="Of the console."
)
@click.option("--certs-dir", "-S", help="Folder with public.crt and private.key, for HTTPS.")
@click.option("--quiet", is_flag=True, help="Log only warnings and errors.")
@click.option("--json", "as_json", is_flag=True, help="Log JSON.")
@click.option("--set", "assignments", multiple=True, help="As for atoll up.")
def server(
    folders: tuple[str, ...],
    address: str,
    console_address: str,
    certs_dir: str | None,
    quiet: bool,
    as_json: bool,
    assignments: tuple[str, ...],
) -> None:
    """Run the store and its console, with their data in FOLDER."""
    if len(folders) > 1 or "..." in folders[0] or "://" in folders[0]:
        raise OperatorError(
            "server takes one folder; for more disks or nodes, see atoll device and atoll cluster"
        )
    folder = Path(folders[0])
    refuse_minio_data(folder)
    environment = _translated(os.environ)
    if not (folder / CLUSTER_FILE).exists():
        environment["ATOLL_BUCKETS"] = ",".join([environment["ATOLL_BUCKETS"], *_buckets(folder)])
        folder /= SUBFOLDER
    settings = _settings(os.environ, console_address) | _tls_settings(certs_dir)
    settings |= {"log.level": "warning"} if quiet else {}
    settings |= {"log.format": "json"} if as_json else {}
    given = (*(f"{name}={json.dumps(value)}" for name, value in settings.items()), *assignments)
    flags = [f"--data={folder}", f"--listen={_listen(address)}", *(f"--set={one}" for one in given)]
    command = [sys.executable, "-P", "-m", "atoll", "up", *flags]
    os.execve(sys.executable, command, environment)  # noqa: S606


def _translated(original: Mapping[str, str]) -> dict[str, str]:
    """Return an environment with the values of MinIO's variables under Atoll's names."""
    for name, protects, remedy in _PROTECTIONS:
        if original.get(name) and _is_on(original[name]) == protects:
            raise OperatorError(f"{name}={original[name]} is not supported; unset it, and {remedy}")
    environment = dict(original)
    for name, value in sorted(original.items()):
        if name.startswith("MINIO_") and name not in _KNOWN:
            click.echo(f"atoll: warning: {name} has no effect in Atoll", err=True)
        elif name in _KNOWN and name.endswith("_FILE") and value and not Path(value).exists():
            environment[name] = str(_SECRETS / value)
    for own, aliases in _ALIASES.items():
        values = (read_variable(environment, name) for name in (own, *aliases))
        environment[own] = next(filter(None, values), "")
        environment.pop(f"{own}_FILE", None)
    if not (environment["ATOLL_ACCESS_KEY"] and environment["ATOLL_SECRET_KEY"]):
        raise OperatorError(
            "there is no default password; set ATOLL_ACCESS_KEY and ATOLL_SECRET_KEY, or "
            "MINIO_ROOT_USER and MINIO_ROOT_PASSWORD"
        )
    return {name: value for name, value in environment.items() if not name.startswith("MINIO_")}


def _is_on(value: str) -> bool:
    return value.lower() not in ("off", "false", "f", "0", "disabled")


def _settings(environment: Mapping[str, str], console_address: str) -> dict[str, object]:
    settings: dict[str, object] = {"control.services": ["storage"]}
    if _is_on(environment.get("MINIO_BROWSER", "")):
        settings = {"control.services": ["dashboard"], "control.listen": _listen(console_address)}
    if any(map(environment.get, _KNOWN)):
        settings["s3.minio_compatibility"] = True
    if region := next(filter(None, map(environment.get, _REGIONS)), None):
        settings["s3.region"] = region
    if url := environment.get("MINIO_SERVER_URL"):
        settings["swift.storage_url"] = url.rstrip("/")
    if domains := environment.get("MINIO_DOMAIN"):
        settings["s3.domains"] = [one.strip() for one in domains.lower().split(",")]
    return settings


def _tls_settings(certs_dir: str | None) -> dict[str, object]:
    folder = Path(certs_dir or f"{os.environ.get('HOME', '')}/.minio/certs")
    certificate, key = folder / "public.crt", folder / "private.key"
    if not (certs_dir or os.access(certificate, os.F_OK)):
        return {}
    return {"server.tls_certificate": str(certificate), "server.tls_key": str(key)}


def _listen(address: str) -> str:
    return f"0.0.0.0{address}" if address.startswith(":") else address  # noqa: S104


def _buckets(folder: Path) -> list[str]:
    """Return the buckets that a script has requested with `mkdir`, as MinIO allows."""
    buckets = []
    for path in sorted(folder.glob("[!.]*/")):
        from storage.s3.names import is_bucket_name  # slow to import, and rarely needed

        if is_bucket_name(path.name):
            buckets.append(path.name)
            if any(path.glob("*")):
                click.echo(f"atoll: warning: the files in {path} are not served", err=True)
    return buckets


if __name__ == "__main__":
    run(minio, "minio")
