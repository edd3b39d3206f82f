"""Runs each store healthy, and then with each fault. As a program, it needs a sandbox."""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.disks import loop_devices
from benchmarks.impaired.operations import Operations, object_operations, volume_operations
from benchmarks.load import MIB
from benchmarks.peers import stores
from benchmarks.peers.client import evict
from benchmarks.report import Comparison, Row, ratio_row
from benchmarks.s3.wire import DEADLINE_S
from benchmarks.wan.cluster import run_atoll
from benchmarks.wan.network import Network

NODES, DISK_BYTES = 4, 6144 * MIB
HEALTHY = "healthy"
FAULTS = {"loss": "5% loss", "delay": "200 ms", "disk": "slow disk"}
LOADS = {"small": 2.0, "large": 6.0}
"""Each with the seconds that a store gets to notice a fault."""
POLICIES = {"3": ("3 copies", "Garage"), "ec:2+2": ("2+2", "MinIO")}
PERCENTILES = (("median", 0.5), ("p99", 0.99))
Samples = dict[tuple[str, str], list[float]]
"""Latencies in seconds, by fault and operation."""


def parse_options() -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.impaired")
    for name, choices in (("policy", POLICIES), ("fault", FAULTS), ("load", LOADS)):
        parser.add_argument(f"--{name}", nargs="+", choices=list(choices), default=list(choices))
    parser.add_argument("--seconds", type=float, default=4.0, help="of each measurement")
    parser.add_argument("--no-peer", action="store_true", help="leave out Garage and MinIO")
    return parser.parse_args()


def _rows(options: argparse.Namespace) -> Iterator[Row]:
    network = Network(NODES)
    for policy in options.policy:
        title, peer = POLICIES[policy]
        ours = _measure(network, policy, options)
        theirs = {} if options.no_peer else _measure(network, peer, options)
        for key in sorted(key for key in ours if key[0] != HEALTHY):
            for label, share in PERCENTILES:
                name = f"{title}, {FAULTS[key[0]]}: {key[1]}, {label} in ms"
                if key in theirs:
                    name += f" ({peer}: {_compare(theirs, *key, share).ratio:.1f})"
                yield ratio_row(name, _compare(ours, *key, share))


def _compare(samples: Samples, fault: str, operation: str, share: float) -> Comparison:
    sides = (sorted(samples[phase, operation]) for phase in (fault, HEALTHY))
    impaired_ms, healthy_ms = (1000 * side[round(share * (len(side) - 1))] for side in sides)
    return Comparison(impaired_ms, healthy_ms, impaired_ms / healthy_ms)


def _measure(network: Network, store: str, options: argparse.Namespace) -> Samples:
    """Run all phases on a peer, or on Atoll with a policy."""
    samples: Samples = {}
    with TemporaryDirectory() as temporary, ExitStack() as stack:
        folder = Path(temporary)
        for number in range(NODES):
            disk = folder / str(number)
            stack.enter_context(loop_devices.mounted(disk.with_suffix(".image"), disk, DISK_BYTES))
        group = stack.enter_context(loop_devices.throttle([]))
        loads = _start(stack, network, store, folder)
        loop_devices.move_children(group)
        faults: dict[str, Callable[[], AbstractContextManager[None]]] = {
            HEALTHY: nullcontext,
            "loss": partial(network.impaired, [NODES - 1], loss=0.05),
            "delay": partial(network.impaired, [NODES - 1], round_trip_s=0.2),
            "disk": partial(_slow_disk, group, disk),
        }
        for load in options.load:
            for fault in (HEALTHY, *options.fault):
                evict(disk)
                operations = loads[load]
                if store not in POLICIES and fault != HEALTHY:
                    operations = {
                        name: partial(_capped, operation, f"{store}, {FAULTS[fault]}: {name}")
                        for name, operation in operations.items()
                    }
                with faults[fault]():
                    _repeat(operations, fault, 1.0 if fault == HEALTHY else LOADS[load])
                    samples |= _repeat(operations, fault, options.seconds)
    return samples


def _start(
    stack: ExitStack, network: Network, store: str, folder: Path
) -> Mapping[str, Operations]:
    if store == "Garage":
        return object_operations(stack.enter_context(stores.run_garage(folder, network.hosts)))
    if store == "MinIO":
        minio = stores.run_minio_cluster(folder, network.hosts)
        return object_operations(stack.enter_context(minio))
    cloud = stack.enter_context(run_atoll(folder, network.hosts, [store]))
    loads = object_operations(cloud.signer())
    loads["small"] |= volume_operations(cloud, stack)
    return loads


@contextmanager
def _slow_disk(group: Path, disk: Path) -> Iterator[None]:
    loop_devices.set_limits(group, disk, iops=20, bytes_per_s=3 * MIB)
    try:
        yield
    finally:
        loop_devices.set_limits(group, disk)


def _capped(operation: Callable[[], float], title: str) -> float:
    """Time a peer's request. Its timeout is a result, whereas one of Atoll fails the suite."""
    try:
        return operation()
    except TimeoutError:
        print(f"\n{title} got no response in {DEADLINE_S:.0f} s", file=sys.stderr)
        return DEADLINE_S


def _repeat(operations: Operations, fault: str, duration_s: float) -> Samples:
    samples: Samples = {}
    deadline_s = time.monotonic() + duration_s
    while not samples or time.monotonic() < deadline_s:
        for name, operation in operations.items():
            samples.setdefault((fault, name), []).append(operation())
    return samples


if __name__ == "__main__":
    print(json.dumps(list(_rows(parse_options()))))
