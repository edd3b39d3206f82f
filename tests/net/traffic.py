"""Packets between namespaces, which are given by name; the empty one is the test's own."""

import errno
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from net.agent.netns import inside

DEADLINE_S = 30
SILENCE_S = 0.3
"""What has not arrived by then counts as dropped."""


def opened(namespace: str, kind: int, address: str = "", port: int = 0) -> socket.socket:
    """Return a socket that is bound in a namespace."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    sock = inside(namespace, lambda: socket.socket(family, kind))
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.settimeout(DEADLINE_S)
    sock.bind((address, port))
    return sock


@contextmanager
def connection(
    client: str,
    server: str,
    address: str,
    port: int = 80,
    *,
    at: int = 0,
    within_s: float = DEADLINE_S,
) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Have both ends of a connection; the server may listen `at` another port."""
    with opened(server, socket.SOCK_STREAM, "::", at or port) as listener:
        listener.listen()
        with inside(client, lambda: socket.create_connection((address, port), within_s)) as near:
            with listener.accept()[0] as far:
                listener.close()
                yield near, far


def caller(client: str, server: str, address: str, port: int = 80, *, at: int = 0) -> str:
    """Return whom a server takes a client for; large packets must pass both ways."""
    with connection(client, server, address, port, at=at) as (near, far):
        assert carries(near, far)
        assert carries(far, near)
        return far.getpeername()[0].removeprefix("::ffff:")


def is_stopped(client: str, server: str, address: str, port: int = 80, *, at: int = 0) -> bool:
    """Return whether a client does not get through to a server that listens."""
    try:
        with connection(client, server, address, port, at=at, within_s=SILENCE_S):
            return False
    except OSError as error:
        if error.errno not in (None, errno.EHOSTUNREACH, errno.ENETUNREACH):
            raise
        return True


def carries(near: socket.socket, far: socket.socket, within_s: float = DEADLINE_S) -> bool:
    """Return whether a connection still works."""
    far.settimeout(within_s)
    near.sendall(bytes(8000))
    with suppress(TimeoutError), far.makefile("rb") as file:
        return file.read(8000) == bytes(8000)
    return False


def flood(
    sender: str, receiver: str, address: str, count: int, least: int = 0
) -> tuple[int, float]:
    """Send datagrams of 1,000 bytes; return how many arrived, and in what time.

    It waits patiently for the `least` that must arrive, by default for all.
    """
    with (
        opened(receiver, socket.SOCK_DGRAM, port=9) as far,
        opened(sender, socket.SOCK_DGRAM) as near,
    ):
        far.setsockopt(socket.SOL_SOCKET, 33, 2**24)  # SO_RCVBUFFORCE
        begin_s, arrived = time.monotonic(), 0
        for _ in range(count):
            near.sendto(bytes(1000), (address, 9))
        with suppress(TimeoutError):
            while arrived < count and far.recv(1):
                arrived += 1
                far.settimeout(SILENCE_S if arrived >= (least or count) else DEADLINE_S)
        return arrived, time.monotonic() - begin_s


@contextmanager
def frames(namespace: str, interface: str = "eth0") -> Iterator[socket.socket]:
    """Have a socket that sends and receives whole frames."""
    with inside(namespace, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW)) as sock:
        sock.bind((interface, 3))
        sock.setsockopt(263, 8, 1)  # PACKET_AUXDATA, where the kernel puts the tag
        yield sock


def tag_of(sock: socket.socket, content: bytes, within_s: float = SILENCE_S) -> int | None:
    """Return the VLAN of the next frame with some content: 0 if untagged, None if none comes."""
    sock.settimeout(within_s)
    with suppress(TimeoutError):
        while True:
            frame, ((_, _, more),), _, _ = sock.recvmsg(2048, 64)
            if content in frame:
                return int.from_bytes(more[16:18], "little") & 0xFFF
    return None


def arp(mac: str, source: str, target: str, tag: int = 0) -> bytes:
    """Return the frame that asks who has an address."""
    own = bytes.fromhex(mac.replace(":", ""))
    head = b"\xff" * 6 + own + (b"\x81\0" + tag.to_bytes(2) if tag else b"")
    kind = bytes.fromhex("0806 0001 0800 0604 0001")
    return head + kind + own + socket.inet_aton(source) + bytes(6) + socket.inet_aton(target)


@contextmanager
def web_server(namespace: str, name: str, port: int = 80) -> Iterator[None]:
    """Have a server that answers each request with its own name and the request's head."""

    def serve() -> None:
        with suppress(OSError):
            while True:
                with listener.accept()[0] as client, suppress(OSError):
                    body = f"{name}\n".encode() + client.recv(4096)
                    head = f"Content-Length: {len(body)}\r\nSet-Cookie: app={name}"
                    client.sendall(f"HTTP/1.0 200 OK\r\n{head}\r\n\r\n".encode() + body)

    with opened(namespace, socket.SOCK_STREAM, "::", port) as listener:
        listener.settimeout(None)
        listener.listen()
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()
