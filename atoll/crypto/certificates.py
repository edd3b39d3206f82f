"""Certificates from files that may be renewed while the program runs.

A tool that renews certificates replaces one file after the other, and may not notify us. So the
files are checked when a connection begins, at most once a second. If the new files cannot be used,
for example because the matching key is not there yet, the old certificate stays in use.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Final, Generic, NoReturn, TypeAlias

from typing_extensions import TypeVar

from atoll import linux
from atoll.errors import RefusedError, explain
from atoll.log import get_logger
from atoll.text_files import decode_text
from atoll.world import Clock

LOOK_INTERVAL_S: Final = 1.0
Context = TypeVar("Context", default=ssl.SSLContext)
FileState: TypeAlias = tuple[int, int, int] | None

log = get_logger()


class Certificates(Generic[Context]):
    """Provides the TLS context for new connections; call it for each connection.

    Args:
        make: reads the files and returns a context.
        files: the files that `make` reads.
        clock: monotonic time.

    Raises:
        RefusedError: the files cannot be used.
    """

    def __init__(self, make: Callable[[], Context], files: Sequence[Path], clock: Clock) -> None:
        self._make = make
        self._files = files
        self._clock = clock
        self._looked_s = clock.monotonic_s()
        self._seen = self._state()
        try:
            self._context = make()
        except (OSError, ValueError) as error:
            raise RefusedError(self._describe_error(error)) from error

    def __call__(self) -> Context:
        """Return the context for the next connection."""
        now_s = self._clock.monotonic_s()
        if now_s - self._looked_s >= LOOK_INTERVAL_S:
            self._looked_s = now_s
            seen, self._seen = self._seen, self._state()
            if seen != self._seen:
                self._renew()
        return self._context

    def _renew(self) -> None:
        try:
            self._context = self._make()
        except (OSError, ValueError) as error:
            log.error(
                "cannot load the new certificate; using the previous one",
                reason=self._describe_error(error),
            )
        else:
            log.info("the certificate was renewed", files=[str(path) for path in self._files])

    def _state(self) -> list[FileState]:
        """Return values that change when one of the files is written or replaced."""
        return [file_state(path) for path in self._files]

    def _describe_error(self, error: Exception) -> str:
        return explain(error) or f"TLS: {', '.join(map(str, self._files))}: {error}"


def file_state(path: Path) -> FileState:
    """Return a value that changes when a file is written or replaced; None if it is missing."""
    try:
        facts = path.stat()
    except OSError:
        return None
    return facts.st_ino, facts.st_size, facts.st_mtime_ns


def load_chain(context: ssl.SSLContext, certificate: Path, key: Path) -> None:
    """Load a certificate into a TLS context.

    Args:
        context: receives the certificate.
        certificate: PEM file with the chain.
        key: PEM file with its private key.

    Raises:
        OSError: a file cannot be read; `ssl.SSLError` if certificate and key do not match.
        ValueError: the key is encrypted with a password.
    """
    with pem_file(certificate) as chain, pem_file(key) as secret:
        context.load_cert_chain(chain, secret, password=_refuse_password)


def load_authority(context: ssl.SSLContext, authority: Path) -> None:
    """Have a context trust the authorities in a PEM file; see `load_chain`."""
    with pem_file(authority) as certificates:
        context.load_verify_locations(certificates)


def pem_file(path: Path) -> AbstractContextManager[Path]:
    """Yield a path from which OpenSSL can read a PEM file, whatever text encoding the file has."""
    return memory_file(decode_text(path.read_bytes()).encode(errors="surrogateescape"))


@contextmanager
def memory_file(data: bytes) -> Iterator[Path]:
    """Yield a path from which OpenSSL can read these bytes; they never reach a disk."""
    with os.fdopen(linux.memfd_create("pem"), "wb") as file:
        file.write(data)
        file.flush()
        yield Path(f"/proc/self/fd/{file.fileno()}")


def _refuse_password() -> NoReturn:
    raise ValueError("the private key is protected by a password; remove it with openssl pkey")


def trust_in(certificate: Path | None) -> ssl.SSLContext | None:
    """Return the context for clients within the cloud; None if it has no certificate of its own.

    They reach the cloud by its address, which need not be a name that the certificate is for.
    """
    if certificate is None:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    load_authority(context, certificate)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
