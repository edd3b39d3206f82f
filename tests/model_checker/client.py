"""Requests to S3 and Swift through any running node, at a fraction of boto3's CPU time."""

import base64
import hashlib
import random
import select
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from urllib.parse import quote
from xml.etree import ElementTree

from atoll.aws.signer import Signer, canonical_query
from tests.cloud.running_cloud import RunningCloud
from tests.cloud.swift_client import Answer, Broken, Login, SwiftClient, log_in
from tests.model_checker.model import Unavailable, Violation

DEADLINE_S = 120
RETRY_S = 0.25
IDLE_S = 3
"""After a pause this long, the client checks whether the server has closed the connection."""
SUCCESS = (200, 201, 202, 204, 206)


def retry(action: Callable, errors=Unavailable, deadline_s: float = DEADLINE_S):
    """Repeat an action until it raises none of the errors."""
    end_s, delay_s = time.monotonic() + deadline_s, RETRY_S
    while True:
        try:
            return action()
        except errors as error:
            if time.monotonic() > end_s:
                raise Violation(f"still after {deadline_s} s: {error}") from error
        time.sleep(delay_s)
        delay_s = min(1.3 * delay_s, 3)


def content_md5(data: bytes) -> str:
    return base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()


def parse_xml(response: Answer) -> ElementTree.Element:
    root = ElementTree.fromstring(response.body.lstrip())  # noqa: S314
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
    return root


class Client:
    """The connections of one thread. It repeats reads while the store is unavailable, not writes.

    Args:
        nodes: returns the running nodes.
        revoked_s: returns the monotonic time before which Swift's tokens may have been revoked.

    Attributes:
        stays: whether requests go to the first running node instead of a random one.
    """

    def __init__(
        self,
        nodes: Callable[[], Sequence[RunningCloud]],
        keys: dict[str, str],
        revoked_s: Callable[[], float] = lambda: 0,
    ) -> None:
        self._revoked_s = revoked_s
        self._nodes = nodes
        self._keys = keys
        self.stays = False
        self._random = random.Random(0)
        self._connections: dict[RunningCloud, SwiftClient] = {}
        self._used_s = defaultdict(float)
        self._log_in(nodes()[0])
        self.account = self._login.path.rpartition("/")[2]

    def _log_in(self, node: RunningCloud) -> None:
        now_s = time.monotonic()
        self._login, self._login_s = (
            log_in(node, self._keys["ST_USER"], self._keys["ST_KEY"]),
            now_s,
        )

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()

    def s3(self, method, path, query=None, headers=None, body=b"", statuses=SUCCESS) -> Answer:
        target = _target(path, query)
        headers = (headers or {}) | ({"content-md5": content_md5(body)} if body else {})

        def sign(node: RunningCloud) -> dict[str, str]:
            signer = Signer(
                access_key=self._keys["AWS_ACCESS_KEY_ID"],
                secret=self._keys["AWS_SECRET_ACCESS_KEY"],
                host=f"{node.host}:{node.port}",
                region=self._keys["AWS_REGION"],
                service="s3",
            )
            return signer.signed_headers(method, target, headers, "UNSIGNED-PAYLOAD", time.time())

        response = self._request(method, target, sign, body, statuses)
        if method != "GET" and response.status == 200 and b"<Error" in response.body:
            is_outage = parse_xml(response).findtext(".//Code") in (
                "ServiceUnavailable",
                "SlowDown",
            )
            raise (Unavailable if is_outage else Violation)(f"{method} {target}: {response.body}")
        return response

    def swift(self, method, path, query=None, headers=None, body=b"", statuses=SUCCESS) -> Answer:
        target = self._login.path + _target(path, query)

        def authenticate(_: RunningCloud) -> dict[str, str]:
            return {"X-Auth-Token": self._login.token, **(headers or {})}

        return self._request(method, target, authenticate, body, statuses)

    def s3_pages(self, bucket: str, query: dict[str, str]) -> Iterator[ElementTree.Element]:
        """Yield the pages of a listing of objects or versions."""
        markers = {
            "NextContinuationToken": "continuation-token",
            "NextKeyMarker": "key-marker",
            "NextVersionIdMarker": "version-id-marker",
        }
        while True:
            yield (page := parse_xml(self.s3("GET", bucket, query)))
            if page.findtext("IsTruncated") != "true":
                return
            query = query | {
                markers[child.tag]: child.text for child in page if child.tag in markers
            }

    def _request(self, method, target, headers_for, body, statuses) -> Answer:
        def send() -> Answer:
            node = self._nodes()[0] if self.stays else self._random.choice(self._nodes())
            connection = self._connections.setdefault(node, SwiftClient(node, Login("", "")))
            # The server closes idle connections. On a busy one, a close still fails the request.
            if time.monotonic() - self._used_s[node] > IDLE_S and _is_closed_by_server(connection):
                connection.close()
            try:
                response = connection.request(method, target, body, headers_for(node))
                if response.status == 401 and self._login_s < self._revoked_s():
                    self._log_in(node)
                    response = connection.request(method, target, body, headers_for(node))
            except Broken as error:
                raise Unavailable(f"{method} {target}: {error}") from error
            self._used_s[node] = time.monotonic()
            if response.status not in statuses:
                failure = Unavailable if response.status == 503 else Violation
                raise failure(f"{method} {target}: {response.status} {response.body[:400]}")
            return response

        return retry(send) if method in ("GET", "HEAD") else send()


def _target(path: str, query: dict[str, str] | None) -> str:
    return f"/{quote(path)}" + (f"?{canonical_query(query)}" if query else "")


def _is_closed_by_server(connection: SwiftClient) -> bool:
    if (sock := connection.connect().sock) is None:
        return False
    poll = select.poll()
    poll.register(sock, select.POLLRDHUP)
    return bool(poll.poll(0))
