"""The users of `users.toml`, whose access keys can also sign requests to EC2 and CloudFormation.

The file is read again whenever it has changed, so removing a key there takes effect at once.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from atoll.log import get_logger
from atoll.text_files import parse_toml
from atoll.world import DiskError, FileTooLargeError, World, read_file
from storage.auth.users_file import USERS_FILE_SIZE_BYTES_MAX, User, parse_users

log = get_logger(part="identity")


class FixedUsers:
    """Finds users by their access keys. If the file does not exist, there are none."""

    def __init__(self, path: Path, world: World) -> None:
        self._path = path
        self._world = world
        self._data = b""
        self._by_key: Mapping[str, User] = {}

    async def find(self, access_key: str) -> User | None:
        """Return the user of an access key, or None if the file has no such key."""
        return await self._world.threads.run(self._find, access_key)

    def _find(self, access_key: str) -> User | None:
        try:
            data = read_file(self._world.disk, self._path, USERS_FILE_SIZE_BYTES_MAX)
        except FileNotFoundError:
            data = b""
        except (DiskError, FileTooLargeError) as error:
            log.warning("cannot read the users' file", reason=str(error))
            return None
        if data != self._data:
            self._data, self._by_key = data, _read(data)
        return self._by_key.get(access_key)


def _read(data: bytes) -> Mapping[str, User]:
    try:
        users = parse_users(parse_toml(data))
    except ValueError as error:
        log.warning("invalid users file; its access keys are refused", reason=str(error))
        return {}
    return {user.access_key: user for user in users.values() if user.access_key}
