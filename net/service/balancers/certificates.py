"""TLS certificates of listeners and pools.

A container reference names an object in the project's object store. The object is read once, by the
request that names it, and stored encrypted in the listener's or pool's row.
"""

from __future__ import annotations

import json
import re
import signal
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any
from urllib.parse import unquote

import trio

from atoll.failures import NotFoundError
from atoll.object_store import Account
from net.errors import BalancerInvalid
from net.service.transaction import Transaction

SIZE_BYTES_MAX = 40_000
CPU_S_MAX = 3
"""The CPU time allowed for parsing one certificate bundle."""

ReadCheck = Callable[[str, Sequence[str]], Awaitable[None]]
"""Raises ForbiddenError unless the caller may read the named objects of a container."""

_URL = re.compile(r"https?://[^/]+/v1/[^/]+/(.*)")
_CHILDREN = trio.CapacityLimiter(2)
_AUTHORITIES = ("ca_tls_container_ref", "client_ca_tls_container_ref")
_REVOCATIONS = ("crl_container_ref", "client_crl_container_ref")


def bundles(part: Mapping[str, Any]) -> list[str]:
    """Return a listener's or pool's references to bundles with a key, the default one first."""
    default = part.get("default_tls_container_ref") or part.get("tls_container_ref")
    return list(dict.fromkeys(filter(None, (default, *(part.get("sni_container_refs") or ())))))


def named(part: Mapping[str, Any]) -> dict[str, str]:
    """Return a listener's or pool's references to TLS bundles, CA certificates and CRLs."""
    others = {name: part[name] for name in _AUTHORITIES + _REVOCATIONS if part.get(name)}
    return others | {one: one for one in bundles(part)}


async def fetch(account: Account, check: ReadCheck, part: Mapping[str, Any]) -> dict[str, str]:
    """Read the objects that `named` lists and convert them to PEM. On cancel: nothing happens.

    Raises:
        BalancerInvalid: an object is missing, or has the wrong kind of content.
        ForbiddenError: the caller may not read an object.
    """
    from net.service.balancers import pem  # imports cryptography

    readers = dict.fromkeys(_AUTHORITIES, pem.authorities)
    readers |= dict.fromkeys(_REVOCATIONS, pem.revocations)
    pems = {}
    for key, reference in named(part).items():
        try:
            data = await _read(account, check, reference)
            pems[key] = readers[key](data) if key in readers else await read_bundle(data)
        except (NotFoundError, ValueError) as error:
            raise BalancerInvalid(f"'{reference}' cannot be used: {error}".rstrip(".")) from error
    return pems


async def read_bundle(data: bytes) -> str:
    """Return `pem.bundle(data)`, computed in a child process. On cancel: the child is ended.

    A file chooses its own rounds of key derivation and the size of the primes to check, and OpenSSL
    holds the GIL for both.

    Raises:
        ValueError: it is invalid, or takes too long to read.
    """
    from net.service.balancers import pem  # imports cryptography

    command = [sys.executable, "-P", pem.__file__, str(CPU_S_MAX)]
    async with _CHILDREN:
        child = await trio.run_process(command, stdin=data, capture_stdout=True, check=False)
    if child.returncode == -signal.SIGKILL:
        raise ValueError(f"reading it takes more than {CPU_S_MAX} s of CPU time")
    if child.returncode == pem.EXIT_INVALID:
        raise ValueError(child.stdout.decode())
    child.check_returncode()
    return child.stdout.decode()


def seal(tx: Transaction, part: Mapping[str, Any]) -> bytes | None:
    """Encrypt the certificates that a listener or pool refers to, for storage; None without any."""
    known = unseal(tx, part) | part.get("fetched", {})
    kept = {key: known[key] for key in named(part)}
    return tx.sealer.seal(json.dumps(kept).encode(), part["id"].encode()) if kept else None


def unseal(tx: Transaction, part: Mapping[str, Any]) -> dict[str, str]:
    """Decrypt a listener's or pool's certificates; the keys are those of `named`."""
    sealed = part.get("sealed_certificates")
    return json.loads(tx.sealer.open(sealed, part["id"].encode())) if sealed else {}


async def _read(account: Account, check: ReadCheck, reference: str) -> bytes:
    """Read an object, given as "container/name" or as its URL."""
    url = _URL.fullmatch(reference)
    container, _, name = (unquote(url[1]) if url else reference).partition("/")
    if not container or not name:
        raise ValueError("expected CONTAINER/OBJECT or the URL of an object")
    await check(container, [name])
    async with account.read(container, name) as opened:
        if opened.about.size_bytes <= SIZE_BYTES_MAX:
            return b"".join([bytes(chunk) async for chunk in opened.chunks])
    raise ValueError(f"it has more than {SIZE_BYTES_MAX} bytes")
