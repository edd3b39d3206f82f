"""The native front in a real worker: how it shares connections with the HTTP server.

A grant lasts only while a client keeps reading, and a busy machine may let one lapse. So a test
repeats its requests until they were served natively, and checks the responses every time.
"""

import random
import re
import signal
import socket
import ssl
import threading
import time
from contextlib import contextmanager
from http.client import HTTPResponse

import pytest
import trustme
from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.tiers import needs

pytestmark = pytest.mark.slow

SMALL = random.Random(1).randbytes(3000)
LARGE = random.Random(2).randbytes(12_000_000)
"""More than the sockets' buffers hold."""
FLAGS = ("--workers", "1", "--set", "log.access_file=false")
TIMEOUT_S = 2
AUTHORITY = trustme.CA()


class SharedFile:
    """Lets one response after another read from a socket, without losing buffered bytes."""

    def __init__(self, sock):
        self._file = sock.makefile("rb")

    def makefile(self, _mode):
        return self

    def close(self):
        pass

    def __getattr__(self, name):
        return getattr(self._file, name)


class Store:
    """A cloud with a bucket, which has the objects "small" and "large"."""

    def __init__(self, cloud, *flags, has_tls=False):
        self.cloud, self.tls = cloud, None
        if has_tls:
            pem = cloud.folder.root.with_name("server.pem")
            AUTHORITY.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(pem)
            flags += ("--set", f"server.tls_certificate={pem}", "--set", f"server.tls_key={pem}")
            self.tls = ssl.create_default_context()
            self.tls.set_alpn_protocols(["h2", "http/1.1"])
            AUTHORITY.configure_trust(self.tls)
        cloud.start(*FLAGS, *flags)
        known = cloud.credentials()
        key = Credentials(known["AWS_ACCESS_KEY_ID"], known["AWS_SECRET_ACCESS_KEY"])
        self._signer = S3SigV4Auth(key, "s3", known["AWS_REGION"])
        with self.connect() as client:
            for name, body in (("", b""), ("small", SMALL), ("large", LARGE)):
                response = client.call("PUT", name, body)
                assert response.status == 200
        self._python_id = response.headers["x-amz-request-id"][:8]

    def encode(self, method, name, body=b"", **headers):
        host = f"127.0.0.1:{self.cloud.port}"
        request = AWSRequest(method, f"http://{host}/bucket/{name}", headers, body)
        self._signer.add_auth(request)
        fields = {"Host": host, "Content-Length": len(body), **request.headers}
        lines = "".join(f"{field}: {value}\r\n" for field, value in fields.items())
        return f"{method} /bucket/{name} HTTP/1.1\r\n{lines}\r\n".encode() + body

    def presigned(self, name, expires):
        host, signer = f"127.0.0.1:{self.cloud.port}", self._signer
        request = AWSRequest("GET", f"http://{host}/bucket/{name}")
        S3SigV4QueryAuth(signer.credentials, "s3", signer._region_name, expires).add_auth(request)
        target = request.url.removeprefix(f"http://{host}")
        return f"GET {target} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode()

    def is_native(self, response):
        return response.headers["x-amz-request-id"][:8] != self._python_id

    @contextmanager
    def connect(self, session=None):
        with socket.socket() as plain:
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
            plain.settimeout(30)
            plain.connect(("127.0.0.1", self.cloud.port))
            sock = plain
            if self.tls is not None:
                sock = self.tls.wrap_socket(
                    plain, server_hostname="127.0.0.1", session=session, suppress_ragged_eofs=False
                )
            file = SharedFile(sock)
            with sock, file._file:
                yield Client(self, sock, file)

    @contextmanager
    def native_download(self):
        """Yield a client and the response to its GET of "large", of which it has read the head."""
        for _ in range(100):
            with self.connect() as client:
                client.warm_up()
                client.send("GET", "large")
                response = client.begin("GET")
                if self.is_native(response):
                    yield client, response
                    return
        pytest.fail("no download was native")

    def logged(self, response):
        wanted = response.headers["x-amz-request-id"]
        lines = (one for one in self.cloud.events() if one["event"] == "request")
        return next((line for line in lines if line["request_id"] == wanted), None)

    def metric(self, series):
        with self.connect() as client:
            client.sock.sendall(b"GET /-/metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
            found = re.search(rf"^{re.escape(series)} (.+)", client.read("GET").text, re.M)
        return float(found[1]) if found else 0

    def outcome(self, label):
        return self.metric(f'atoll_native_reads_total{{outcome="{label}"}}')


class Client:
    def __init__(self, store, sock, file):
        self.store, self.sock, self.file = store, sock, file

    def send(self, *request, **headers):
        self.sock.sendall(self.store.encode(*request, **headers))

    def begin(self, method):
        response = HTTPResponse(self.file, method=method)
        response.begin()
        return response

    def read(self, method):
        response = self.begin(method)
        response.body = response.read()
        response.text = response.body.decode(errors="replace")
        return response

    def call(self, method, *request, **headers):
        self.send(method, *request, **headers)
        return self.read(method)

    def warm_up(self):
        """Read until there is a grant, and the front has this connection."""
        deadline_s = time.monotonic() + 30
        while not self.store.is_native(self.call("HEAD", "small")):
            assert time.monotonic() < deadline_s, "no request was native"


@pytest.fixture(scope="module", params=["http", "https"])
@needs("process")
def store(request, tmp_path_factory):
    cloud = RunningCloud(tmp_path_factory.mktemp("front") / "data")
    timeouts = (f"--set=http.{name}_timeout_s={TIMEOUT_S}" for name in ("idle", "stall"))
    try:
        yield Store(cloud, *timeouts, has_tls=request.param == "https")
    finally:
        cloud.end()
    assert cloud.surprises() == []


def test_a_pipeline_is_answered_in_order_whoever_serves_it(store):
    def attempt():
        body = random.Random(time.monotonic_ns()).randbytes(40_000)
        last = store.encode("GET", "small", Range="bytes=5-9")
        requests = [("GET", "small"), ("HEAD", "large"), ("PUT", "new", body), ("GET", "new")]
        with store.connect() as client:
            client.warm_up()
            client.sock.sendall(b"".join(store.encode(*one) for one in requests) + last[:50])
            responses = [client.read(one[0]) for one in requests]
            client.sock.sendall(last[50:])
            responses.append(client.read("GET"))
        assert [one.status for one in responses] == [200, 200, 200, 200, 206]
        assert [one.body for one in responses] == [SMALL, b"", b"", body, SMALL[5:10]]
        return all(map(store.is_native, responses[:2]))

    wait_for(attempt)


def test_a_deep_pipeline_does_not_stall(store):
    """Each TLS record fills the front's input, so that TLS is left with a part of the next."""
    padding = 1024 - len(store.encode("HEAD", "small", Pragma=""))
    request = store.encode("HEAD", "small", Pragma="x" * padding)

    def attempt():
        with store.connect() as client:
            client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2**20)
            client.warm_up()
            client.sock.sendall(request * 400)
            responses = [client.read("HEAD") for _ in range(400)]
        assert {one.status for one in responses} == {200}
        return all(map(store.is_native, responses))

    wait_for(attempt)


def test_reads_between_other_requests_are_native(store):
    def attempt():
        client.warm_up()
        reads = []
        for other, status in (
            (("PUT", "other", b"x"), 200),
            (("GET", ""), 200),
            (("GET", "no"), 404),
        ):
            assert client.call(*other).status == status
            reads.append(client.call("GET", "small"))
        assert {one.body for one in reads} == {SMALL}
        return all(map(store.is_native, reads))

    with store.connect() as client:
        wait_for(attempt)


@pytest.mark.parametrize(
    ("name", "body"), [("small", SMALL), ("large", LARGE)], ids=["small", "large"]
)
def test_a_connection_for_one_request_is_served_and_closed(store, name, body):
    def attempt():
        with store.connect() as other, store.connect() as client:
            other.warm_up()
            response = client.call("GET", name, Connection="close")
            assert (response.body == body, response.headers["connection"]) == (True, "close")
            assert client.file.read() == b""  # with TLS, this also needs close_notify
        return store.is_native(response)

    wait_for(attempt)


def test_a_run_of_declines_only_postpones_native_reads(store):
    with store.connect() as client:
        client.warm_up()
        assert {client.call("HEAD", "missing").status for _ in range(40)} == {404}
        client.warm_up()
    wait_for(lambda: store.outcome("skipped") and store.outcome("absent"))


def test_a_lifetime_with_too_many_digits_is_refused_as_in_python(store):
    def attempt():
        client.warm_up()
        client.sock.sendall(b"".join(store.presigned("small", "60".zfill(n)) for n in (12, 13)))
        longest, too_long = client.read("GET"), client.read("GET")
        assert (longest.status, too_long.status) == (200, 400)
        return store.is_native(longest)

    with store.connect() as client:
        wait_for(attempt)


def test_a_stalled_client_is_dropped_and_delays_nobody(store):
    with store.native_download() as (_, response), store.connect() as other:
        other.warm_up()
        assert other.call("GET", "large").body == LARGE
        line = wait_for(lambda: store.logged(response))
        with pytest.raises(OSError, match=r"reset|EOF"):
            response.read()
    assert 0 < line["sent_bytes"] < len(LARGE)
    assert line["waited_ms"]["client"] > 1000 * (TIMEOUT_S - 1)


@pytest.mark.timing
@pytest.mark.long
def test_only_idle_connections_time_out(store):
    with store.connect() as idle, store.native_download() as (_, slow), store.connect() as busy:
        idle.warm_up()
        received, end_s = b"", time.monotonic() + TIMEOUT_S + 1.5
        while time.monotonic() < end_s:
            assert busy.call("HEAD", "small").status == 200
            received += slow.read(16_384)
            threading.Event().wait(0.01)
        assert received + slow.read() == LARGE
        idle.sock.settimeout(1)
        assert idle.file.read() == b""


def test_responses_are_logged_and_counted(store):
    series = (
        'atoll_requests_total{method="GET",status="304"}',
        'atoll_request_seconds_count{method="GET",operation="GetObject"}',
        'atoll_native_reads_total{outcome="served"}',
    )
    before = [store.metric(one) for one in series]
    natives, count = [], 0
    with store.connect() as client:
        while len(natives) < 50:
            response = client.call("GET", "small", **{"If-None-Match": "*"})
            natives += [response] * store.is_native(response)
            count += 1
        assert client.call("GET", "small", Unknown="header").body == SMALL
    wait_for(lambda: store.metric(series[0]) == before[0] + count)
    wait_for(lambda: store.metric(series[1]) > before[1] + count)
    wait_for(lambda: store.metric(series[2]) >= before[2] + 50 and store.outcome("header"))
    line = wait_for(lambda: store.logged(natives[0]))
    expected = {"method": "GET", "target": "/bucket/small", "status": 304, "client": "127.0.0.1"}
    assert expected.items() <= line.items()


def test_tls_offers_what_pythons_does(store):
    if store.tls is None:
        pytest.skip("this is about TLS")
    with store.connect() as first:
        first.warm_up()
        with store.connect(first.sock.session) as second:
            assert second.sock.session_reused
            assert second.sock.selected_alpn_protocol() == "http/1.1"
            second.warm_up()
    with socket.create_connection(("127.0.0.1", store.cloud.port), timeout=30) as plain:
        plain.sendall(store.encode("GET", "small"))
        assert not plain.recv(100).startswith(b"HTTP")


def test_connections_end_at_the_limit_and_at_a_stop(cloud):
    store = Store(cloud, "--set", "http.connections_max=3")
    with store.native_download() as (downloader, response), store.connect() as idle:
        with store.connect() as busy:
            busy.warm_up()
            with store.connect() as waiting:
                wait_for(lambda: busy.call("HEAD", "small").headers["connection"] == "close")
                assert waiting.call("GET", "small").body == SMALL
        idle.warm_up()
        cloud.signal(signal.SIGTERM)
        assert idle.file.read() == b""
        assert response.read() == LARGE
        assert downloader.file.read() == b""
    assert cloud.wait() == 0
    assert store.logged(response)["sent_bytes"] == len(LARGE)


def test_python_finishes_a_body_from_another_copy_or_resets(cloud):
    store = Store(cloud, "--devices", "2", "--replicas", "2")
    assert cloud.atoll("keeper", "pause").returncode == 0  # which would make copies whole again
    offset, rng = 11_000_000, random.Random(3)

    def download_with_damage(*devices):
        with store.connect() as client:
            assert client.call("PUT", "large", LARGE).status == 200
        # The client reads nothing yet, so the front has not reached the damage.
        with store.native_download() as (client, response):
            for device in devices:
                for path in (cloud.storage.device(device) / "payload").glob("??/*"):
                    with path.open("r+b") as file:
                        file.seek(offset)
                        file.write(bytes([LARGE[offset] ^ 1]))
            assert response.read() == LARGE
            assert client.call("GET", "small").body == SMALL

    wait_for(lambda: download_with_damage(rng.randrange(2)) or store.outcome("resumed"))
    with pytest.raises(ConnectionResetError):
        download_with_damage(0, 1)
