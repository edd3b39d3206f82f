"""The bytes that a backup sends after 320 KiB of scattered writes, in the cluster and off-site.

The off-site target is a bucket of the same cloud. Indexes and all other objects count.
"""

from __future__ import annotations

import json
import subprocess
from itertools import pairwise

from benchmarks.cloud import ATOLL, Cloud, request
from benchmarks.load import HOST, KIB, MIB
from benchmarks.report import Row, value_row
from benchmarks.volume import fio, running
from storage.volume.backups import CONTAINER

SIZE_BYTES = 64 * MIB
CHANGED_BYTES = 320 * KIB
CONTAINERS = {"in the cluster": CONTAINER, "off-site": "far"}


def run(quick: bool) -> list[Row]:
    """Measure; raises as `benchmarks.volume.running`."""
    with running() as rig:
        cloud, uri = rig.cloud, rig.attach("disk", SIZE_BYTES)
        job = ("--refill_buffers", "--randrepeat=0", f"--size={SIZE_BYTES}")
        fio(uri, *job, "--rw=write", "--bs=1m")
        _schedule(cloud)
        sizes = []
        for number in range(2 if quick else 16):
            fio(uri, *job, "--rw=randwrite", "--bs=4k", f"--io_size={CHANGED_BYTES}")
            _volume(cloud, "backup", "disk", f"b{number}")
            _volume(cloud, "offsite", "run", "disk", "far")
            sizes.append({name: _stored_bytes(cloud, name) for name in CONTAINERS.values()})
        _volume(cloud, "rehearse", f"b{number}")
        _volume(cloud, "offsite", "rehearse", "far", "disk")
    return [
        value_row(
            f"KiB of the largest incremental backup, {where}",
            max(new[name] - old[name] for old, new in pairwise(sizes)) / KIB,
            at_most=(4 * CHANGED_BYTES + MIB) / KIB,
        )
        for where, name in CONTAINERS.items()
    ]


def _schedule(cloud: Cloud) -> None:
    cloud.create("far")
    secret, key = cloud.data.with_name("secret"), cloud.data.with_name("key")
    secret.write_text(cloud.credentials["AWS_SECRET_ACCESS_KEY"])
    flags = [f"--access-key={cloud.credentials['AWS_ACCESS_KEY_ID']}", f"--secret-file={secret}"]
    flags += [f"--region={cloud.credentials['AWS_REGION']}", f"--new-key-file={key}"]
    _volume(cloud, "offsite", "add-target", "far", f"http://{HOST}:{cloud.port}/far/site", *flags)
    _volume(cloud, "offsite", "schedule", "disk", "far", "--last=100")


def _volume(cloud: Cloud, *words: str) -> None:
    subprocess.check_output([ATOLL, "volume", *words, "--data", cloud.data])


def _stored_bytes(cloud: Cloud, container: str) -> int:
    path = f"{cloud.account}{container}?format=json"
    listing = json.loads(request(cloud.port, "GET", path, cloud.worker.headers)[2])
    return sum(entry["bytes"] for entry in listing)
