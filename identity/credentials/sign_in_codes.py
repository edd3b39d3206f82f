"""Single-use codes that sign in the first administrator. Whoever owns the data folder creates them.

A code is an empty file whose name holds the code's hash and its expiry. So neither the folder nor a
backup of it reveals a code, and a code that root created needs no change of owner.

In a cluster, another node may redeem the code. There it is signed with the cluster's secret,
and identity's tables record its use.
"""

from __future__ import annotations

import hmac
import re
from hashlib import sha256
from pathlib import Path
from typing import Final

from atoll.crypto.cluster_secret import ClusterSecret
from atoll.world import World, wall_s
from identity.roster.folder import IdentityFolder

LIFETIME_S: Final = 600
CODE_SIZE_BYTES: Final = 16
_FILE_NAME: Final = re.compile(r"[0-9a-f]{64}-[0-9]+")
"""Nothing else is deleted: root may create a code where the folder's owner has put a link."""
_SIGNED: Final = re.compile(r"(([0-9a-f]{32})_([0-9]{1,12}))_([0-9a-f]{32})")
_SKEW_S: Final = 60


class SignInCodes:
    """The codes of one data folder. Only the control process redeems them."""

    def __init__(self, data: Path, world: World) -> None:
        self._folder = IdentityFolder(data).sign_in_codes
        self._data = data
        self._world = world

    def create(self) -> str:
        """Return a new code, and delete the expired ones.

        Raises:
            DiskError: it cannot be recorded.
        """
        disk, now_s = self._world.disk, int(wall_s(self._world.clock))
        disk.make_folder(self._folder)
        for name in disk.entries(self._folder):
            if _FILE_NAME.fullmatch(name) and not self._is_current(name):
                disk.unlink(self._folder / name)
        code = self._world.random.randbytes(CODE_SIZE_BYTES).hex()
        disk.replace(self._folder / f"{_digest(code)}-{now_s + LIFETIME_S}", b"")
        return code

    def create_signed(self) -> str:
        """Return a new code that any node of the cluster accepts."""
        expires_s = int(wall_s(self._world.clock)) + LIFETIME_S
        text = f"{self._world.random.randbytes(CODE_SIZE_BYTES).hex()}_{expires_s}"
        return f"{text}_{self._signature(text)}"

    def verify(self, code: str) -> tuple[str, int] | None:
        """Return the ID and expiry of a signed code that is valid; it may have been used."""
        match = _SIGNED.fullmatch(code)
        if match is None or not hmac.compare_digest(match[4], self._signature(match[1])):
            return None
        is_current = 0 < int(match[3]) - wall_s(self._world.clock) <= LIFETIME_S + _SKEW_S
        return (match[2], int(match[3])) if is_current else None

    def _signature(self, text: str) -> str:
        message = f"atoll 2026 sign-in code {text}".encode()
        secret = ClusterSecret(self._data, self._world).versions().current
        return hmac.new(secret, message, sha256).hexdigest()[:32]

    def redeem(self, code: str) -> bool:
        """Return whether a code is valid. If so, it never is again, not even after a crash.

        It does not await anything, so of two concurrent requests only one finds the file.
        """
        disk, prefix = self._world.disk, f"{_digest(code)}-"
        name = next((one for one in disk.entries(self._folder) if one.startswith(prefix)), None)
        if name is None:
            return False
        disk.unlink(self._folder / name)
        disk.sync_folder(self._folder)
        return self._is_current(name)

    def _is_current(self, name: str) -> bool:
        """Return whether a file's code has not expired; setting the clock back adds no time."""
        expiry = name.partition("-")[2]
        return expiry.isdecimal() and 0 < int(expiry) - wall_s(self._world.clock) <= LIFETIME_S


def _digest(code: str) -> str:
    return sha256(code.encode(errors="replace")).hexdigest()
