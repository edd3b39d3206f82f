"""Builds new rings for a process that lives long: numpy would stay in its memory."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgpack

DEADLINE_S: Final = 600.0


class Order(NamedTuple):
    """The arguments of `Builder`, of its `add_device` for each device, and of its `rebalance`."""

    power: int
    replicas: float
    lineage: str
    devices: Sequence[Mapping[str, Any]]
    seed: int
    now_hours: float
    overload: float = 0.0


def build(order: Order) -> bytes:
    """Return the file of a new ring; raises as `Builder`."""
    from ring.builder import Builder

    builder = Builder(order.power, order.replicas, overload=order.overload, lineage=order.lineage)
    for device in order.devices:
        builder.add_device(**device)
    builder.rebalance(order.seed, order.now_hours)
    return builder.dump()


def build_apart(orders: Sequence[Order]) -> list[bytes]:
    """Do the same in another process. If that fails, it is done here, and raises the cause."""
    if "numpy" not in sys.modules:
        command, request = [sys.executable, "-P", "-m", __name__], msgpack.packb(orders)
        done = subprocess.run(command, input=request, capture_output=True, timeout=DEADLINE_S)
        if not done.returncode:
            return list(msgpack.unpackb(done.stdout))
    return [build(one) for one in orders]


if __name__ == "__main__":
    files = [build(Order(*one)) for one in msgpack.unpackb(sys.stdin.buffer.read())]
    sys.stdout.buffer.write(msgpack.packb(files))
