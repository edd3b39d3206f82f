"""The image's `minio server`: translates MinIO's arguments and variables, and runs `atoll up`."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path

import click

from atoll.cli import run
from atoll.cluster import FILE_NAME as CLUSTER_FILE
from atoll.data_folder import refuse_minio_data
from atoll.errors import OperatorError
from storage.minio.distributed import describe
from storage.minio.environment import (
    MORE_DISKS,
    is_several_folders,
    read_settings,
    read_tls_settings,
    translate,
    warn,
)
from storage.minio.resting import resting_settings
from storage.minio.volumes import (
    SUBFOLDER,
    choose_folder,
    has_bitnami_volume,
    warn_unless_persistent,
)

_CERTS_DIR = click.option(
    "--certs-dir", "-S", help="Folder with public.crt and private.key, for HTTPS."
)
_QUIET = click.option("--quiet", is_flag=True, help="Log only warnings and errors.")
_JSON = click.option("--json", "as_json", is_flag=True, help="Log JSON.")
_ANONYMOUS = click.option("--anonymous", is_flag=True, help="Has no effect.")


@click.group()
@_CERTS_DIR
@_QUIET
@_JSON
@_ANONYMOUS
@click.pass_context
def minio(context: click.Context, /, **flags: str | bool | None) -> None:
    """Atoll, with the command line of MinIO."""
    context.default_map = {"server": flags}  # MinIO takes these before and after the command


@minio.command()
@click.argument("folders", nargs=-1, required=True, metavar="FOLDER")
@click.option("--address", default=":9000", envvar="MINIO_ADDRESS", help="Address of S3.")
@click.option(
    "--console-address", default=":9001", envvar="MINIO_CONSOLE_ADDRESS", help="Of the console."
)
@_CERTS_DIR
@_QUIET
@_JSON
@_ANONYMOUS
@click.option("--set", "assignments", multiple=True, help="As for atoll up.")
def server(
    folders: tuple[str, ...],
    address: str,
    console_address: str,
    certs_dir: str | None,
    quiet: bool,
    as_json: bool,
    anonymous: bool,
    assignments: tuple[str, ...],
) -> None:
    """Run the store and its console, with their data in FOLDER.

    URLs such as http://node{1...4}/data{1...2} describe a cluster, of which this is one node.
    """
    is_cluster = any("://" in one for one in folders)
    if not is_cluster and (len(folders) > 1 or is_several_folders(folders[0])):
        raise OperatorError(f"server takes one folder; {MORE_DISKS}")
    if anonymous:
        warn("--anonymous has no effect; the log may name buckets, objects and users")
    environment = translate(os.environ)
    tls = read_tls_settings(os.environ, certs_dir, is_bitnami=has_bitnami_volume())
    settings = read_settings(os.environ, _listen(console_address)) | tls
    if is_cluster:
        folder, description = describe(folders, _listen(address), has_tls=bool(tls))
        settings |= description
    else:
        folder = choose_folder(Path(folders[0]), os.environ)
        refuse_minio_data(folder)
    if not (folder / CLUSTER_FILE).exists():
        environment["ATOLL_BUCKETS"] = ",".join([environment["ATOLL_BUCKETS"], *_buckets(folder)])
        folder /= SUBFOLDER
    warn_unless_persistent(folder)
    settings |= resting_settings(folder)
    settings |= {"log.level": "warning"} if quiet else {}
    settings |= {"log.format": "json"} if as_json else {}
    given = (*(f"{name}={json.dumps(value)}" for name, value in settings.items()), *assignments)
    flags = [f"--data={folder}", f"--listen={_listen(address)}", *(f"--set={one}" for one in given)]
    command = [sys.executable, "-P", "-m", "atoll", "up", *flags]
    os.execve(sys.executable, command, environment)  # noqa: S606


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
                warn(f"the files in {path} are not served")
    return buckets


if __name__ == "__main__":
    run(minio, "minio")
