"""Watches a sandbox's switch, to see which connections between machines use TLS."""

import socket
import struct
import threading
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress

from storage.node.enrollment import MAGIC as ENROLLMENT
from storage.node.read_channels import GREETING as READ_GREETING
from storage.volume.channels import GREETING

ETH_P_ALL, IPV4, SYN, ACK = 3, 0x0800, 0x02, 0x10
CLIENT_HELLO = b"\x16\x03"


@contextmanager
def connections_between(addresses: Collection[str]) -> Iterator[set[tuple[int, bool]]]:
    """Yield a growing set: the destination port of each TCP connection, and whether it is TLS.

    Enrollments are left out: they precede the node's certificate, and have their own encryption.
    """
    machines = set(map(socket.inet_aton, addresses))
    seen, opening, stop = set(), {}, threading.Event()

    def inspect(packet: bytes) -> None:
        if packet[9] != socket.IPPROTO_TCP or not {packet[12:16], packet[16:20]} <= machines:
            return
        segment = packet[(packet[0] & 15) * 4 :]
        port, sequence, _, size, flags = struct.unpack_from("!HIIBB", segment, 2)
        flow, data = packet[12:20] + segment[:4], segment[(size >> 4) * 4 :]
        if flags & (SYN | ACK) == SYN:
            opening[flow] = (sequence + 1) % 2**32
        elif data and opening.get(flow) == sequence:
            rest = data.removeprefix(GREETING).removeprefix(READ_GREETING)
            if not rest:  # a channel's TLS starts after its greeting
                opening[flow] = (sequence + len(data)) % 2**32
            elif not data.startswith(ENROLLMENT):
                seen.add((port, rest.startswith(CLIENT_HELLO)))

    def watch() -> None:
        while not stop.is_set():
            with suppress(TimeoutError):
                packet, (_, protocol, *_) = tap.recvfrom(128)
                if protocol == IPV4:
                    inspect(packet)

    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_ALL)) as tap:
        tap.settimeout(0.5)
        thread = threading.Thread(target=watch)
        thread.start()
        try:
            yield seen
        finally:
            stop.set()
            thread.join()
