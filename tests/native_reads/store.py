"""Real stores of several shapes, and connections that show which path has answered a request."""

import json
import socket
import ssl
import time
from contextlib import closing, contextmanager
from typing import NamedTuple

import boto3
import trustme
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

from atoll.supervisor.node_list import read_nodes
from tests.cloud.running_cloud import RunningCloud

SHAPES = {
    "one node": (),
    "one node, TLS": (),
    "one copy": ("--nodes", "2", "--devices", "1", "--replicas", "1"),
    "three copies": ("--nodes", "3", "--devices", "1"),
    "2+2": ("--nodes", "4", "--devices", "1", "--policy", "coded=ec:2+2"),
}
REGION = "us-east-1"
FOR_PYTHON = b"X-Unknown-To-The-Front: 1\r\n"
"""The front declines a request with this header, and Python ignores the header."""
ID_PREFIX_LENGTH = 8


class Response(NamedTuple):
    """A response with its headers as they were sent."""

    status_line: bytes
    headers: list[bytes]
    body: bytes

    @property
    def status(self):
        return int(self.status_line.split()[1])

    def header(self, name):
        lines = (line.decode("latin-1").partition(":") for line in self.headers)
        return next((value.strip() for key, _, value in lines if key.lower() == name), "")

    @property
    def id(self):
        return self.header("x-amz-request-id")


def encode(method, target, headers):
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"{method} {target} HTTP/1.1\r\n{lines}\r\n".encode("latin-1")


def signed(key, host, method, target, headers=None):
    """Return a request with a signature in its header; anonymous if `key` is None."""
    request = AWSRequest(method, f"http://{host}{target}", {"Host": host, **(headers or {})})
    if key is not None:
        S3SigV4Auth(key, "s3", REGION).add_auth(request)
    return encode(method, target, request.headers)


def for_python(request):
    line, rest = request.split(b"\r\n", 1)
    return line + b"\r\n" + FOR_PYTHON + rest


class Connection:
    """A connection to one worker. If the server closes it, the next request opens another."""

    def __init__(self, address, tls):
        self.address, self._tls, self._file = address, tls, None
        self._python_prefix = ""

    def close(self):
        if self._file is not None:
            self._file.close()
            self._socket.close()
            self._file = None

    def _open(self):
        host, _, port = self.address.rpartition(":")
        self._socket = socket.create_connection((host, int(port)), timeout=60)
        if self._tls is not None:
            self._socket = self._tls.wrap_socket(self._socket, server_hostname=host)
        self._file = self._socket.makefile("rb")
        probe = for_python(signed(None, self.address, "HEAD", "/no-bucket/x"))
        self._python_prefix = self.call(probe).id[:ID_PREFIX_LENGTH]

    def call(self, request):
        if self._file is None:
            self._open()
        self._socket.sendall(request)
        status_line = self._file.readline()
        assert status_line, f"no response to {request}"
        response = Response(status_line, list(iter(self._file.readline, b"\r\n")), b"")
        is_closed = response.header("connection").lower() == "close"
        if not request.startswith(b"HEAD ") and response.status != 304:
            body = self._file.read(int(response.header("content-length")))
            response = response._replace(body=body)
        if is_closed:
            self.close()
        return response

    def is_native(self, response):
        """Tell who has sent the latest response: the two paths draw different request ids."""
        return bool(response.id) and response.id[:ID_PREFIX_LENGTH] != self._python_prefix

    def warm_up(self, request):
        """Repeat a request until it is served natively."""
        deadline_s = time.monotonic() + 30
        while not self.is_native(response := self.call(request)):
            assert time.monotonic() < deadline_s, f"never served natively: {request} {response}"


class Store:
    """A running store, and the key of its first account's administrator."""

    def __init__(self, cloud, authority_file):
        self.cloud, self.authority_file = cloud, authority_file
        self.tls = authority_file and ssl.create_default_context(cafile=authority_file)
        self.addresses = [f"{cloud.host}:{cloud.port}"]
        if cloud.folder.nodes.exists():
            self.addresses = [node.listen for node in read_nodes(cloud.folder.nodes)]
        self.url = f"{'https' if self.tls else 'http'}://{self.addresses[0]}"
        known = cloud.credentials()
        self.key = Credentials(known["AWS_ACCESS_KEY_ID"], known["AWS_SECRET_ACCESS_KEY"])
        self.s3, self.iam, self.sts = map(self.client, ("s3", "iam", "sts"))

    def client(self, service, key=None):
        key = key or self.key
        return boto3.client(
            service,
            endpoint_url=self.url,
            region_name=REGION,
            aws_access_key_id=key.access_key,
            aws_secret_access_key=key.secret_key,
            verify=self.authority_file and str(self.authority_file),
            config=Config(retries={"total_max_attempts": 1}),
        )

    def connect(self, number=0):
        return closing(Connection(self.addresses[number % len(self.addresses)], self.tls))

    def logged(self):
        """Return the complete lines of all nodes' access logs, by request id."""
        texts = (path.read_text() for path in self.cloud.folder.root.rglob("access.log"))
        lines = (json.loads(line) for text in texts for line in text.split("\n")[:-1])
        return {line["request_id"]: line for line in lines}

    def add_user(self, name, policy):
        """Create an IAM user, and return its key."""
        self.iam.create_user(UserName=name)
        self.iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=policy)
        return key_in(self.iam.create_access_key(UserName=name)["AccessKey"])


def key_in(fields):
    return Credentials(fields["AccessKeyId"], fields["SecretAccessKey"], fields.get("SessionToken"))


@contextmanager
def running_store(folder, shape, *flags):
    cloud, authority_file = RunningCloud(folder / "data"), None
    if "TLS" in shape:
        authority, authority_file, pem = trustme.CA(), folder / "ca.pem", folder / "server.pem"
        authority.cert_pem.write_to_path(authority_file)
        authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(pem)
        flags += ("--set", f"server.tls_certificate={pem}", "--set", f"server.tls_key={pem}")
    try:
        cloud.start("--workers", "1", *SHAPES[shape], *flags)
        yield Store(cloud, authority_file)
    finally:
        cloud.end()
    assert cloud.surprises() == []
