"""Installs and starts the peers: with their default settings, except for what is named here."""

from __future__ import annotations

import getpass
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import NamedTuple

from benchmarks.load import (
    HOST,
    LOOPBACK,
    Host,
    RefusedRequestError,
    free_port,
    program,
    wait_until_it_accepts,
)
from benchmarks.signing import Signer

PREFIX = Path(__file__).parents[2] / "build" / "peers"
MINIO, SEAWEEDFS, GARAGE = "2025.01.20.14.49.07", "4.18", "2.2.0"
USER, SECRET = "bench", "secret-of-the-bench"
START_DEADLINE_S = 90.0

_MINIO_VARIABLES = {
    "MINIO_ROOT_USER": USER,
    "MINIO_ROOT_PASSWORD": SECRET,
    "MINIO_BROWSER": "off",
    "MINIO_UPDATE": "off",
}
_GARAGE_KEYS = ("GK" + "0a" * 12, "0b" * 32)
_GARAGE_SERVER = """
metadata_dir = "{home}/meta"
data_dir = "{home}/data"
replication_factor = {replicas}
metadata_fsync = true
data_fsync = true
rpc_bind_addr = "{host}:{rpc_port}"
rpc_public_addr = "{host}:{rpc_port}"
rpc_secret = "0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c0c"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "{api_host}:{port}"
"""
_SWIFT_SERVER = """
[DEFAULT]
bind_ip = {host}
bind_port = {port}
workers = {workers}
user = {owner}
swift_dir = {folder}
devices = {folder}
mount_check = false
log_level = WARNING
[pipeline:main]
pipeline = {filters} {kind}-server
[app:{kind}-server]
use = egg:swift#{kind}
account_autocreate = true
conn_timeout = 10
node_timeout = 120
[filter:cache]
use = egg:swift#memcache
memcache_servers = {host}:{cache_port}
[filter:s3api]
use = egg:swift#s3api
[filter:tempauth]
use = egg:swift#tempauth
user_{user}_{user} = {secret} .admin
[filter:slo]
use = egg:swift#slo
[filter:dlo]
use = egg:swift#dlo
[filter:versioned_writes]
use = egg:swift#versioned_writes
allow_object_versioning = true
[filter:symlink]
use = egg:swift#symlink
"""
_SWIFT_MAIN = """
import sys
from swift.common.ring import RingBuilder
from swift.common.wsgi import run_wsgi
if sys.argv[2] != "proxy":
    ring = RingBuilder(8, 1, 0)
    ring.add_dev(dict(region=1, zone=1, ip="127.0.0.1", port=int(sys.argv[3]), device="d", weight=1,
                      replication_ip="127.0.0.1", replication_port=int(sys.argv[3])))
    ring.rebalance()
    ring.get_ring().save(sys.argv[2] + ".ring.gz")
sys.exit(run_wsgi(sys.argv[1], sys.argv[2] + "-server"))
"""


class Peer(NamedTuple):
    """A store that Atoll is compared with.

    Attributes:
        name: with its version.
        run: runs it in an empty folder.
        unsynced: methods that it answers before their effect is on the disk.
    """

    name: str
    run: Callable[[Path], AbstractContextManager[Signer]]
    unsynced: tuple[str, ...] = ()


def install() -> list[Peer]:
    """Return the peers on one node, after fetching from conda-forge those that are missing."""
    if not all((PREFIX / "bin" / name).exists() for name in ("minio", "weed", "garage")):
        create = (program("micromamba", "micromamba"), "create", "-y", "-q", "-p", PREFIX)
        packages = (f"minio-server={MINIO}", f"seaweedfs={SEAWEEDFS}", f"garage={GARAGE}")
        subprocess.run([*create, "-c", "conda-forge", *packages], check=True)
    return [
        Peer(f"MinIO {MINIO[:10]}", run_minio, ("DELETE",)),
        Peer(f"SeaweedFS {SEAWEEDFS}", _seaweedfs, ("PUT", "DELETE")),
        Peer(f"Garage {GARAGE}", run_garage),
        Peer(f"Swift {version('swift')}", run_swift),
    ]


@contextmanager
def run_minio(
    folder: Path,
    prefix: Path = PREFIX,
    more: Mapping[str, str] | None = None,
    drives: Sequence[str] = ("drive",),
) -> Iterator[Signer]:
    """Run the MinIO that is installed below a prefix, with further environment variables."""
    port = free_port()
    command = (prefix / "bin" / "minio", "server", "--quiet", f"--address={HOST}:{port}", *drives)
    with serving(command, folder, port, {**_MINIO_VARIABLES, **(more or {})}):
        yield Signer(USER, SECRET, port)


@contextmanager
def run_minio_cluster(folder: Path, hosts: Sequence[Host]) -> Iterator[Signer]:
    """Run a node with one drive on each host; four give two data and two parity fragments.

    Args:
        hosts: with addresses outside of 127.0.0.0/8, which MinIO refuses in a container.
    """
    first = free_port(len(hosts))
    drives = [
        f"http://{host.address}:{first + number}{folder}/{number}/drive"
        for number, host in enumerate(hosts)
    ]
    variables = {**_MINIO_VARIABLES, "MINIO_CI_CD": "on"}  # allows drives on the root disk
    with ExitStack() as stack:
        for port, host in enumerate(hosts, first):
            command = (PREFIX / "bin" / "minio", "server", "--quiet", f"--address=:{port}", *drives)
            stack.enter_context(serving(command, folder, port, variables, host))
        yield Signer(USER, SECRET, first)


@contextmanager
def run_garage(folder: Path, hosts: Sequence[Host] = (LOOPBACK,)) -> Iterator[Signer]:
    """Run a node on each host, with up to three replicas. They sync before they respond."""
    nodes = len(hosts)
    first = free_port(2 * nodes)
    files = [folder / f"{number}.toml" for number in range(nodes)]

    def garage(file: Path, *words: str) -> str:
        command = [str(PREFIX / "bin" / "garage"), "-c", str(file), *words]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    with ExitStack() as stack:
        for port, file, host in zip(range(first, first + 2 * nodes, 2), files, hosts, strict=True):
            front = host if host.enter else LOOPBACK
            configuration = _GARAGE_SERVER.format(
                home=file.with_suffix(""),
                host=host.address,
                api_host=front.address,
                port=port,
                rpc_port=port + 1,
                replicas=min(nodes, 3),
            )
            file.write_text(configuration)
            command = (PREFIX / "bin" / "garage", "-c", file, "server")
            stack.enter_context(serving(command, folder, port, {"RUST_LOG": "garage=warn"}, front))
            address = garage(file, "node", "id", "-q")
            if file != files[0]:
                garage(files[0], "node", "connect", address)
            node = address.partition("@")[0]
            garage(files[0], "layout", "assign", "-z", file.stem, "-c", "50G", node)
        garage(files[0], "layout", "apply", "--version", "1")
        once_ready(partial(garage, files[0], "key", "import", "--yes", *_GARAGE_KEYS))
        garage(files[0], "key", "allow", "--create-bucket", _GARAGE_KEYS[0])
        yield Signer(*_GARAGE_KEYS, first)


def once_ready(request: Callable[[], object]) -> object:
    """Repeat a request until it succeeds: some peers listen before they can store anything."""
    until_s = time.monotonic() + START_DEADLINE_S
    while time.monotonic() < until_s:
        with suppress(RefusedRequestError, subprocess.CalledProcessError):
            return request()
        time.sleep(0.2)
    return request()


@contextmanager
def _seaweedfs(folder: Path) -> Iterator[Signer]:
    parts = ("s3", "master", "volume", "filer")
    port = free_port(2 * len(parts))
    keys = [{"accessKey": USER, "secretKey": SECRET}]
    users = [{"name": USER, "credentials": keys, "actions": ["Admin"]}]
    (folder / "users.json").write_text(json.dumps({"identities": users}))
    flags = [f"-dir={folder}", f"-ip={HOST}", f"-ip.bind={HOST}", "-master.telemetry=false"]
    flags += ["-s3", "-s3.config=users.json", "-s3.port.iceberg=0"]
    flags += ["-master.volumeSizeLimitMB=1024", "-volume.max=100"]
    for number, part in enumerate(parts):
        first = port + 2 * number
        flags += [f"-{part}.port={first}", f"-{part}.port.grpc={first + 1}"]
    with serving((PREFIX / "bin" / "weed", "-logtostderr", "server", *flags), folder, port):
        yield Signer(USER, SECRET, port)


@contextmanager
def run_swift(folder: Path, filters: str = "cache s3api tempauth slo") -> Iterator[Signer]:
    """Run Swift with these middlewares in its proxy."""
    (folder / "d").mkdir()
    (folder / "swift.conf").write_text("[swift-hash]\nswift_hash_path_suffix = bench\n")
    cache_port, owner = free_port(), getpass.getuser()
    with ExitStack() as stack:
        cache = (program("memcached", "memcached"), "-l", HOST, "-p", cache_port, "-u", owner)
        stack.enter_context(serving(cache, folder, cache_port))
        for kind in ("account", "container", "object", "proxy"):
            port, file = free_port(), folder / f"{kind}.conf"
            file.write_text(
                _SWIFT_SERVER.format(
                    host=HOST,
                    port=port,
                    workers=os.cpu_count(),
                    owner=owner,
                    folder=folder,
                    filters=filters if kind == "proxy" else "",
                    kind=kind,
                    cache_port=cache_port,
                    user=USER,
                    secret=SECRET,
                )
            )
            command = (sys.executable, "-c", _SWIFT_MAIN, file, kind, port)
            stack.enter_context(serving(command, folder, port))
        yield Signer(f"{USER}:{USER}", SECRET, port)


@contextmanager
def serving(
    command: Sequence[object],
    folder: Path,
    port: int,
    variables: Mapping[str, str] | None = None,
    host: Host = LOOPBACK,
) -> Iterator[None]:
    """Run a server while the block runs; it starts once the port accepts connections."""
    with (folder / "log").open("ab") as log:
        process = subprocess.Popen(
            [*host.enter, *map(str, command)],
            cwd=folder,
            env={**os.environ, "HOME": str(folder), **(variables or {})},
            stdout=log,
            stderr=log,
            process_group=0,
        )
    try:
        wait_until_it_accepts(port, process, START_DEADLINE_S, host.address)
        yield
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
