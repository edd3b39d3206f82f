"""Overloads a node from a second account, so that the requests of the first have priority."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from atoll.http.admission import LARGE_BODY_SLOTS, SLOTS
from tests.cloud.swift_client import SwiftClient, log_in
from tests.model_checker.cluster import Node

CLIENTS = SLOTS // LARGE_BODY_SLOTS + 8
_USER = '\n[[user]]\nname = "flood:user"\nkey = "flood-key"\nroles = ["admin"]\n'
# A body of undeclared length counts as large, so a few cheap uploads take all slots.
_CHUNKED = {"Transfer-Encoding": "chunked"}
_CHUNKS = (b"1\r\nx\r\n0\r\n\r\n",)


@contextmanager
def flood(node: Node) -> Iterator[None]:
    """Keep more uploads going than a node has slots for. The node must stay up meanwhile."""
    with node.storage.users.open("a") as users:
        users.write(_USER)
    node.atoll("reload").check_returncode()
    login, done = log_in(node, "flood:user", "flood-key"), threading.Event()
    with SwiftClient(node, login) as client:
        assert client.put("/flood").status == 201

    def upload(number: int) -> None:
        with SwiftClient(node, login) as client:
            while not done.is_set():
                response = client.request("PUT", f"/flood/{number}", _CHUNKS, _CHUNKED)
                assert response.status in (201, 503), response

    with ThreadPoolExecutor(CLIENTS) as pool:
        uploads = pool.map(upload, range(CLIENTS))
        try:
            yield
        finally:
            done.set()
        list(uploads)  # raises their errors
