"""A command's connection to a store: the one in a data folder, or a remote one."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final, TypeVar

import trio

from atoll.aws.s3_client import (
    RemoteS3Error,
    S3Client,
    S3Endpoint,
    Strings,
    check_origin,
    error_of,
    trusting,
)
from atoll.client.session import read_credentials
from atoll.console import printable
from atoll.crypto.certificates import trust_in
from atoll.data_folder import DataFolder
from atoll.errors import NotRunningError, OperatorError
from atoll.http.client import HttpAnswer, HttpFailedError
from atoll.supervisor.lock import holder
from atoll.up.last_start import read_last_start
from atoll.world import World, real_world
from storage.buckets.bucket import Bucket
from storage.buckets.versions import NotVersionedError

RETRY_PAUSES_S: Final = (0.2, 0.5, 1.0)
TIMEOUT_S: Final = 60.0
_ADMIN_CLIENT: Final = {"user-agent": "atoll madmin-go"}
"""Without this word, a bucket named `minio` would take the requests for MinIO's admin API."""

T = TypeVar("T")


class Connection:
    """A `Transport` that repeats a request while the store is busy, and learns its region."""

    def __init__(self, world: World, endpoint: S3Endpoint) -> None:
        self.world = world
        self.endpoint = endpoint
        self._clients = [S3Client(world, endpoint, TIMEOUT_S)]

    def bucket(self, name: str) -> Bucket:
        """Return a bucket, which need not exist.

        Raises:
            OperatorError: the name would address the list of buckets, or an object.
        """
        if not name or "/" in name or not name.isascii():
            raise OperatorError(f"{name!r} is not the name of a bucket")
        return Bucket(self, name)

    async def send(
        self, method: str, bucket: str, key: str, query: Strings, headers: Strings, body: bytes, /
    ) -> HttpAnswer:
        """Send a request. On cancel: it may have been carried out."""
        for pause_s in RETRY_PAUSES_S:
            try:
                answer = await self._clients[-1].send(method, bucket, key, query, headers, body)
            except HttpFailedError:
                await trio.sleep(pause_s)
                continue
            if answer.status < 400:
                return answer
            error = error_of(answer, "")
            if error.code == "AuthorizationHeaderMalformed" and len(self._clients) == 1:
                self.endpoint = replace(self.endpoint, region=error.region or self.endpoint.region)
                self._clients.append(S3Client(self.world, self.endpoint, TIMEOUT_S))
            elif error.is_transient:
                await trio.sleep(pause_s)
            else:
                return answer
        return await self._clients[-1].send(method, bucket, key, query, headers, body)

    async def admin(self, method: str, call: str, query: Strings, body: bytes = b"") -> bytes:
        """Call MinIO's admin API, and return the answer's body; raises `RemoteS3Error`."""
        answer = await self.send(method, "minio", f"admin/v3/{call}", query, _ADMIN_CLIENT, body)
        if answer.status // 100 == 2:
            return answer.body
        try:
            fields = json.loads(answer.body)
            code, message = str(fields["Code"]), str(fields["Message"])
        except (ValueError, KeyError, TypeError):
            raise error_of(answer, "the store") from None
        text = f"the store answered {answer.status} {code[:100]}: {message[:300]}"
        raise RemoteS3Error(text, answer.status, code)

    async def aclose(self) -> None:
        """Close the connections."""
        for client in self._clients:
            await client.aclose()


def local_endpoint(data: Path) -> S3Endpoint:
    """Return the store that runs in a data folder, with its first user's key.

    Raises:
        OperatorError: it is stopped, or has no key.
    """
    folder = DataFolder(data.absolute())
    if holder(folder.lock) is None:
        raise NotRunningError(folder.root)
    variables = read_credentials(folder.credentials)
    if "AWS_ENDPOINT_URL" not in variables:
        raise OperatorError(f"{folder.credentials} has no key for S3; use --endpoint-url")
    endpoint = remote_endpoint(variables["AWS_ENDPOINT_URL"], variables)
    # An operator's certificate need not be for this address, or from an authority known here.
    start = read_last_start(folder)
    certificate = Path(str({**start.access, **start.flags}.get("server.tls_certificate", "")))
    if certificate.is_absolute() and certificate.is_file():
        return replace(endpoint, tls=trust_in(certificate))
    return endpoint


def remote_endpoint(url: str, variables: Mapping[str, str]) -> S3Endpoint:
    """Return the store at a URL, with the key in AWS's variables; raises `OperatorError`."""
    if not (variables.get("AWS_ACCESS_KEY_ID") and variables.get("AWS_SECRET_ACCESS_KEY")):
        raise OperatorError("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key of the store")
    authority = variables.get("AWS_CA_BUNDLE")
    try:
        check_origin(url)
        ca_pem = Path(authority).read_text() if authority else ""
        trusting(ca_pem)
    except ValueError as error:
        raise OperatorError(str(error)) from error
    return S3Endpoint(
        url=url.rstrip("/"),
        access_key=variables["AWS_ACCESS_KEY_ID"],
        secret=variables["AWS_SECRET_ACCESS_KEY"],
        region=variables.get("AWS_REGION") or variables.get("AWS_DEFAULT_REGION") or "us-east-1",
        ca_pem=ca_pem,
        token=variables.get("AWS_SESSION_TOKEN", ""),
    )


def run_connected(endpoint: S3Endpoint, command: Callable[[Connection], Awaitable[T]]) -> T:
    """Run a command's requests.

    Raises:
        OperatorError: the store refused one, or did not answer.
    """

    async def run() -> T:
        connection = Connection(real_world(), endpoint)
        try:
            return await command(connection)
        except (RemoteS3Error, HttpFailedError, NotVersionedError) as error:
            raise OperatorError(printable(str(error))) from error
        except UnicodeEncodeError as error:
            raise OperatorError("the arguments must be valid UTF-8") from error
        finally:
            await connection.aclose()

    return trio.run(run)
