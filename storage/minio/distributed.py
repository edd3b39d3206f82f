"""Translates MinIO's `server http://node{1...4}/data{1...2}` into the settings `formation.*`."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from itertools import combinations
from pathlib import Path
from urllib.parse import urlsplit

import trio

from atoll.cluster import FILE_NAME as CLUSTER_FILE
from atoll.data_folder import refuse_minio_data
from atoll.errors import OperatorError
from storage.data_folder import StorageFolder
from storage.formation.settings import expand, parse_nodes
from storage.minio.environment import warn
from storage.minio.volumes import SUBFOLDER, refuse_unlisted_store, warn_unless_persistent


def describe(urls: Sequence[str], listen: str, *, has_tls: bool) -> tuple[Path, dict[str, object]]:
    """Return the volume for this node's data folder, and its settings; raises OperatorError."""
    volumes: dict[str, list[Path]] = defaultdict(list)
    try:
        for url in (url for pattern in urls for url in expand(pattern)):
            address, volume = _parse_url(url, listen, has_tls=has_tls)
            if volume in volumes[address]:
                raise ValueError(f"{url} is listed twice")
            volumes[address].append(volume)
    except ValueError as error:
        raise OperatorError(str(error)) from error
    own = volumes[min(volumes)]
    if any(others != own for others in volumes.values()):
        from storage.formation.start import find_own  # slow to import, and rarely needed

        own = volumes[trio.run(find_own, sorted(volumes), listen, warn)]
    for volume in own:
        refuse_minio_data(volume)
    refuse_unlisted_store(own, os.environ)
    for one, other in combinations(own, 2):
        with suppress(OSError):  # a disk that is missing or has failed
            if one.samefile(other):
                raise OperatorError(f"{one} and {other} are one volume; mount a disk at each")
    folders = {one: one if os.path.lexists(one / CLUSTER_FILE) else one / SUBFOLDER for one in own}
    # The disks may be mounted in another order than last time.
    first, *more = [one for one in own if os.path.lexists(folders[one] / CLUSTER_FILE)] or own[:1]
    if more:
        raise OperatorError(f"{first} and {more[0]} each hold a node; mount each node's own disks")
    for volume in own:
        if volume != first:
            warn_unless_persistent(folders[volume])
    disks = [str(StorageFolder(folder).devices) for folder in folders.values()]
    return first, {"formation.nodes": sorted(volumes), "formation.disks": disks}


def _parse_url(url: str, listen: str, *, has_tls: bool) -> tuple[str, Path]:
    """Return the address of a disk's node, and its folder; raises ValueError."""
    parts, port = urlsplit(url), listen.rpartition(":")[2]
    if parts.username is not None:
        raise ValueError("the URL of a disk must not have a user name or password")
    is_complete = parts.scheme in ("http", "https") and parts.hostname and parts.path.strip("/")
    if not is_complete or parts.query or parts.fragment:
        raise ValueError(f"{url} must be the URL of a disk, such as http://node1/data")
    if has_tls != (parts.scheme == "https"):
        remedy = "there is a certificate; use https" if has_tls else "https needs --certs-dir"
        raise ValueError(f"{url}: {remedy}")
    if parts.port is not None and str(parts.port) != port:
        raise ValueError(f"{url}: all nodes need the port of --address, which is {port}")
    (address,) = parse_nodes([parts.netloc.removesuffix(f":{port}")])
    return address, Path(parts.path)
