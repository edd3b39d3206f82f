"""Hashes passwords and other secrets with which people or programs log in.

scrypt (RFC 7914), written as "$scrypt$ln=14,r=8,p=5$salt$hash" in unpadded base64, so that old
hashes stay valid when the cost is changed.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from typing import NamedTuple

from atoll.world import Random

SALT_SIZE_BYTES = 16
HASH_SIZE_BYTES = 32
SECRET_SIZE_BYTES_MAX = 4096
"""Longer passwords are not hashed."""
_MEMORY_BYTES_MAX = 256 * 2**20
_FORM = re.compile(
    r"\$scrypt\$ln=(\d{1,2}),r=(\d{1,2}),p=(\d{1,2})\$([\w+/]+)\$([\w+/]+)", re.ASCII
)


class Cost(NamedTuple):
    """The scrypt parameters, which set the time and memory that hashing a password takes.

    Attributes:
        log_n: the hash needs 2^log_n * r * 128 bytes of memory.
        r: size of a block.
        p: the number of repetitions.
    """

    log_n: int
    r: int = 8
    p: int = 1


FOR_PEOPLE = Cost(14, 8, 5)
"""A quarter of a second and 16 MiB, as OWASP recommends."""
FOR_MACHINES = Cost(4)
"""Enough for secrets of 16 or more random bytes, which cannot be guessed."""


def hash_secret(secret: str, cost: Cost, random: Random) -> str:
    """Return the hash of a secret, to be stored. Blocks."""
    salt = random.randbytes(SALT_SIZE_BYTES)
    digest = _digest(secret, salt, cost)
    return f"$scrypt$ln={cost.log_n},r={cost.r},p={cost.p}${_text(salt)}${_text(digest)}"


def is_secret(secret: str, kept: str) -> bool:
    """Return whether a hash is that of a secret, in constant time. Blocks.

    Raises:
        ValueError: it is not a hash in our format.
    """
    match = _FORM.fullmatch(kept)
    if match is None:
        raise ValueError("unknown form of hash")
    cost = Cost(*map(int, match.groups()[:3]))
    salt, digest = (b64decode(part + "=" * (-len(part) % 4)) for part in match.groups()[3:])
    return hmac.compare_digest(_digest(secret, salt, cost), digest)


def _digest(secret: str, salt: bytes, cost: Cost) -> bytes:
    return hashlib.scrypt(
        secret.encode("utf-8", "surrogatepass"),
        salt=salt,
        n=1 << cost.log_n,
        r=cost.r,
        p=cost.p,
        maxmem=_MEMORY_BYTES_MAX,
        dklen=HASH_SIZE_BYTES,
    )


def _text(data: bytes) -> str:
    return b64encode(data).rstrip(b"=").decode("ascii")
