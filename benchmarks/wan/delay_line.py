"""A program that returns the packets of a tun device late, or drops them.

It stands in for netem, which the kernels of many virtual machines lack.
Usage: delay_line.py DEVICE DELAY_S LOSS. It prints a line when the device exists.
"""

from __future__ import annotations

import fcntl
import os
import random
import select
import struct
import sys
import time
from collections import deque

_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
PACKET_BYTES_MAX = 65536


def forward(device: str, delay_s: float, loss: float) -> None:
    """Create the device, and forward its packets until this process is killed."""
    tun = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tun, _TUNSETIFF, struct.pack("16sH22x", device.encode(), _IFF_TUN | _IFF_NO_PI))
    print("ready", flush=True)
    in_flight: deque[tuple[float, bytes]] = deque()
    while True:
        timeout_s = in_flight[0][0] - time.monotonic() if in_flight else None
        if timeout_s is not None and timeout_s <= 0:
            os.write(tun, in_flight.popleft()[1])
        elif select.select([tun], [], [], timeout_s)[0]:
            packet = os.read(tun, PACKET_BYTES_MAX)
            if random.random() >= loss:
                in_flight.append((time.monotonic() + delay_s, packet))


if __name__ == "__main__":
    forward(sys.argv[1], float(sys.argv[2]), float(sys.argv[3]))
