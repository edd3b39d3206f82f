"""What `atoll doctor` checks in the data folder of a store."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from atoll.client.session import read_credentials
from atoll.crypto.certificate_expiry import ExpiryWatch, expiry_text
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError, RefusedError
from atoll.host.requirements import Condition
from atoll.world import Disk, real_world
from atoll.world.own_address import resolve
from storage.auth.account_ids import account_id
from storage.device.folder import DeviceFolder
from storage.node.running import read_config

_ENDPOINT = "AWS_ENDPOINT_URL_S3_CONTROL"


def conditions(disk: Disk, data: Path) -> Iterator[Condition]:
    """Yield a condition for S3 Control, certificates, and each index that is on another disk."""
    yield Condition("S3 Control's host name", partial(check_s3_control, data), is_required=False)
    if not os.access(data, os.R_OK | os.X_OK):
        return
    yield Condition("certificate files", partial(check_certificates, data), is_required=False)
    for root in sorted((*data.glob("devices/*"), *data.glob("node-*/devices/*"))):
        device = DeviceFolder(disk, root)
        try:
            description = device.read()
        except RefusedError:
            continue  # `atoll health` reports the device itself
        if description is not None and description.index_id:
            yield Condition(f"index disk of device {description.number}", partial(_problem, device))


def check_s3_control(data: Path) -> str:
    """Return the remedy if clients cannot resolve S3 Control's host, or else an empty string."""
    variables = {"ST_USER": "demo:admin", _ENDPOINT: "http://localhost"}  # those of a new cloud
    with suppress(OperatorError):
        variables |= read_credentials(DataFolder(data).credentials)
    host = urlsplit(variables[_ENDPOINT]).hostname or ""
    name = f"{account_id(variables['ST_USER'].partition(':')[0])}.{host}"
    addresses = resolve(host)
    if host in addresses:
        remedy = "start the cloud with --name"
    elif resolve(name):
        return ""
    else:
        address = min(addresses, default="ADDRESS")
        remedy = f"add it to DNS, or to /etc/hosts with the line: {address} {name}"
    return f"{name} does not resolve, so Terraform hangs for minutes on each bucket; {remedy}"


def check_certificates(data: Path) -> str:
    """Return which certificates in the settings expire soon, even if the cloud cannot start."""
    try:
        config = read_config(data)
    except (OperatorError, OSError) as error:
        return f"the settings cannot be read: {error}"
    watch = ExpiryWatch(config, data, real_world())
    watch.look()
    return "; ".join(expiry_text(entry) for entry in watch.report() if entry["is_expiring"])


def _problem(device: DeviceFolder) -> str:
    try:
        device.check_index(device.read())
    except RefusedError as error:
        return str(error)
    return ""
