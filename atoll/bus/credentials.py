"""An agent's credential: its role, its host, and a key that only the agent and the cluster know.

Keys are derived from the cluster's secret, which only the control process and the supervisors know.
So an attacker who takes over one agent can impersonate only that agent.
"""

from __future__ import annotations

import hmac
import json
from dataclasses import asdict, dataclass
from pathlib import Path

from blake3 import blake3

from atoll.world import World, read_file

FILE_SIZE_BYTES_MAX = 4096
_CONTEXT = "atoll 2026 credentials of agents on the bus"


@dataclass(frozen=True, slots=True)
class Credential:
    """What an agent authenticates with.

    Attributes:
        role: the agent's role, such as "compute".
        host: the host that it runs on.
        key: 32 bytes in hex, derived from role and host.
    """

    role: str
    host: str
    key: str

    @property
    def key_id(self) -> str:
        """Tells the key from those that other versions of the cluster's secret give."""
        return self.prove("key id")[:16]

    def prove(self, side: str, *nonces: str) -> str:
        """Return one side's proof that it knows the key, for one connection."""
        text = json.dumps([side, self.role, self.host, *nonces])
        return blake3(text.encode(), key=bytes.fromhex(self.key)).hexdigest()


def issue(secret: bytes, role: str, host: str) -> Credential:
    """Return the credential of a role on a host. It is the same each time."""
    master = blake3(secret, derive_key_context=_CONTEXT).digest()
    text = json.dumps([role, host]).encode()
    return Credential(role, host, blake3(text, key=master).hexdigest())


def is_proven(proof: object, wanted: str) -> bool:
    """Compare a proof in constant time."""
    return isinstance(proof, str) and hmac.compare_digest(proof.encode(), wanted.encode())


def write_credential(world: World, path: Path, credential: Credential) -> None:
    """Store an agent's credential in a file that only its owner can read."""
    world.disk.replace(path, json.dumps(asdict(credential)).encode() + b"\n")


def read_credential(world: World, path: Path) -> Credential:
    """Return an agent's credential.

    Raises:
        FileNotFoundError: there is no credential yet.
        DiskError: it cannot be read.
        ValueError: the file is damaged.
    """
    try:
        credential = Credential(**json.loads(read_file(world.disk, path, FILE_SIZE_BYTES_MAX)))
        if len(bytes.fromhex(credential.key)) == 32:
            return credential
    except TypeError:
        pass
    raise ValueError(f"{path}: damaged")
