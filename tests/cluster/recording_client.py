"""A client that creates and deletes resources through any node, and records every answer."""

import json
import random
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from itertools import count
from typing import Any, NamedTuple

from identity.roster.folder import IdentityFolder
from tests.cluster.machines import Machine

PASSWORD = "a password of a recorded user"
_CLIENTS = count()
_DOMAIN = {"domain": {"id": "default"}}


class Response(NamedTuple):
    """`status` is 0 if there was no answer."""

    status: int
    body: Any
    token: str = ""


def request(
    address: str,
    method: str,
    path: str,
    body: object = None,
    token: str = "",
    timeout_s: float = 10,
) -> Response:
    """Send one request to the services' port of a node."""
    connection = HTTPConnection(address, 5000, timeout=timeout_s)
    headers = {"x-auth-token": token, "content-type": "application/json"}
    headers["x-openstack-nova-api-version"] = "2.37"
    try:
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        text = response.read()
    except (OSError, HTTPException) as error:
        return Response(0, repr(error))
    finally:
        connection.close()
    return Response(
        response.status, text and json.loads(text), response.getheader("x-subject-token")
    )


def log_in(machine: Machine, name: str = "", password: str = "", timeout_s: float = 10) -> Response:
    """Request a token from a node; by default for the administrator, in the demo project."""
    clouds = json.loads(IdentityFolder(machine.folder.root).clouds.read_text())
    auth = clouds["clouds"]["atoll"]["auth"]
    user = {"name": name or auth["username"], "password": password or auth["password"], **_DOMAIN}
    body: dict[str, Any] = {"identity": {"methods": ["password"], "password": {"user": user}}}
    if not name:
        body["scope"] = {"project": {"name": auth["project_name"], **_DOMAIN}}
    return request(machine.address, "POST", "/v3/auth/tokens", {"auth": body}, "", timeout_s)


@dataclass
class Entry:
    """What the answers say about a resource; `exists` is None after an unanswered request."""

    kind: str
    exists: bool | None = None
    id: str = ""


class RecordingClient:
    """Changes resources of several kinds at random.

    Args:
        kinds: kind → (path of its collection, fields of a new one, how many may exist at once).
    """

    def __init__(self, machines: Sequence[Machine], kinds: dict[str, tuple[str, dict, int]]):
        self.record: dict[str, Entry] = {}
        self.statuses: Counter[tuple[str, int]] = Counter()
        self.contradictions: list[object] = []
        self.longest_s = 0.0
        self._machines, self._kinds = machines, kinds
        self._token = log_in(machines[0]).token
        self._prefix, self._numbers = f"client-{next(_CLIENTS)}-", count()

    @contextmanager
    def running(self, pauses_s: dict[str, float], timeout_s: float = 10) -> Iterator[None]:
        """Change each of these kinds in a thread of its own, with a pause after each request."""
        stop = threading.Event()

        def run(kind: str) -> None:
            chance = random.Random(kind)
            while not stop.wait(pauses_s[kind]):
                self._step(kind, chance, timeout_s)

        threads = [threading.Thread(target=run, args=(kind,)) for kind in pauses_s]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stop.set()
            for thread in threads:
                thread.join()

    def differences(self, machine: Machine) -> list[str]:
        """Return how the cloud differs from the record."""
        differences = []
        for kind, (path, _, _) in self._kinds.items():
            detailed = path + "/detail" * (kind in ("volume", "server"))
            listing = request(machine.address, "GET", detailed, token=self._token)
            assert listing.status == 200, listing
            rows = [row for row in listing.body[f"{kind}s"] if row["name"].startswith(self._prefix)]
            listed = Counter(row["name"] for row in rows)
            for name in {*listed, *(name for name, one in self.record.items() if one.kind == kind)}:
                exists = self.record[name].exists if name in self.record else False
                if listed[name] not in ((0, 1) if exists is None else (int(exists),)):
                    differences.append(f"{name} is listed {listed[name]} times")
            unfinished = ("creating", "deleting", "BUILD")
            differences += [
                f"{r['name']} is {r['status']}" for r in rows if r.get("status") in unfinished
            ]
        return differences

    def _step(self, kind: str, chance: random.Random, timeout_s: float) -> None:
        path, fields, limit = self._kinds[kind]
        address = chance.choice(self._machines).address
        known = [one for one in list(self.record.values()) if one.kind == kind and one.id]
        living = [one for one in known if one.exists is not False]
        started_s = time.monotonic()
        if len(living) > chance.randrange(limit):
            entry, method = chance.choice(living), "DELETE"
            status = request(
                address, method, f"{path}/{entry.id}", None, self._token, timeout_s
            ).status
            if status == 404 and entry.exists:
                self.contradictions.append((entry, "was not found"))
            if not 400 <= status < 500 or status == 404:
                entry.exists = False if 200 <= status < 300 or status == 404 else None
        else:
            name, method = f"{self._prefix}{kind}-{next(self._numbers)}", "POST"
            entry = self.record[name] = Entry(kind)
            body = {kind: {"name": name, **fields}}
            status, answer, _ = request(address, method, path, body, self._token, timeout_s)
            if 200 <= status < 300:
                entry.id, entry.exists = answer[kind]["id"], True
            elif 400 <= status < 500:
                entry.exists = False
        self.statuses[f"{method} {kind}", status] += 1
        self.longest_s = max(self.longest_s, time.monotonic() - started_s)
        if kind in ("user", "port") and entry.id and entry.exists is not None:
            self._read_back(entry, f"{path}/{entry.id}", chance.choice(self._machines))

    def _read_back(self, entry: Entry, path: str, machine: Machine) -> None:
        """Any node must show an acknowledged change at once, or not answer."""
        status = request(machine.address, "GET", path, None, self._token, 3).status
        if status == (404 if entry.exists else 200):
            self.contradictions.append((entry, f"{machine.name} answered {status}"))
