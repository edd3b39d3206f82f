"""Builds the `ssh` command for a server, with its host keys from the console log if it has them.

The log comes through the authenticated API, so a key in it is trustworthy even at the first login.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from atoll.client.launch import Resource
from atoll.client.session import CloudError
from atoll.errors import OperatorError
from atoll.up.shell import install_first
from compute.cli.servers.cloud import Cloud, address_of
from compute.cli.servers.inputs import Notify
from compute.cli.servers.keys import Key, local_keys
from compute.defaults.names import FIRST_KEY_PAIR, former_ssh_keys, ssh_key

USER: Final = "login_user"
"""The item of a server's metadata that names the user to log in as."""
_USER_NAME: Final = re.compile(r"\w[\w.@+-]{0,255}")
"""Other people can set it in an image or in metadata, and ssh_config can pass it to a shell."""
_HOST_KEYS: Final = re.compile(
    r"-----BEGIN SSH HOST KEY KEYS-----((?:(?!-----BEGIN).)*?)-----END SSH HOST KEY KEYS-----",
    re.DOTALL,
)
_KEY: Final = re.compile(r"\b(?:ssh|ecdsa)-[a-z0-9-]+ AAAA[A-Za-z0-9+/]+=*")
_AUTHORIZED: Final = re.compile(r"Authorized keys from \S+ for user ([a-z_][\w.-]{0,31})", re.ASCII)


def host_keys_in(log: str) -> list[str]:
    """Return the host keys that cloud-init printed last."""
    blocks = _HOST_KEYS.findall(log)
    return _KEY.findall(blocks[-1]) if blocks else []


def user_in(log: str) -> str:
    """Return the user for whom cloud-init installed the key; empty if the log does not say."""
    users = _AUTHORIZED.findall(log)[::-1]  # after a rebuild, the log has several boots
    return str(next((user for user in users if user != "root"), users[0] if users else ""))


def known_hosts(server: Resource) -> Path:
    """Return the file with a server's host keys. Addresses are reused, so each has its own."""
    state = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state")
    return state / "atoll" / "known_hosts" / Path(server["id"]).name


def check_ssh() -> None:
    """Raise `OperatorError` if OpenSSH's client is missing."""
    if install := install_first("ssh", "openssh-client").removesuffix(" && "):
        raise OperatorError(f"ssh is not installed; run: {install}")


async def learn_from_console(cloud: Cloud, server: Resource) -> str:
    """Store the host keys in a server's console log, and return the user that the log names."""
    try:
        log = await cloud.console_log(server)
    except CloudError as error:
        if error.status not in (403, 409):  # the user may not read it, or the host is down
            raise
        return ""
    if keys := host_keys_in(log):
        cloud.world.disk.replace(
            _prepared(known_hosts(server)),
            "".join(f"{server['id']} {key}\n" for key in keys).encode(),
        )
    return user_in(log)


def _prepared(path: Path) -> Path:
    path.parent.mkdir(0o700, parents=True, exist_ok=True)
    return path


async def ssh_command(
    cloud: Cloud,
    server: Resource,
    data: Path,
    notify: Notify,
    *,
    user: str = "",
    key: Key | None = None,
) -> list[str]:
    """Return the command that logs in to a server.

    Raises:
        OperatorError: the server is not running or has no address, or the user is invalid.
    """
    if server["status"] in (
        "BUILD",
        "ERROR",
        "SHUTOFF",
        "PAUSED",
        "SUSPENDED",
        "SHELVED",
        "SHELVED_OFFLOADED",
    ):
        raise OperatorError(f"{server['name']!r} is not running; its status is {server['status']}")
    if not (address := address_of(server)):
        raise OperatorError(f"{server['name']!r} has no address; try: atoll console")
    logged_user = await learn_from_console(cloud, server)
    user = user or logged_user or server["metadata"].get(USER) or await _image_user(cloud, server)
    if not _USER_NAME.fullmatch(user):
        raise OperatorError(f"{user!r} is not a valid user name; give one as in: USER@SERVER")
    key = key or await _key_of(cloud, server, data)
    hosts = _prepared(known_hosts(server))
    is_known = hosts.exists() and hosts.stat().st_size > 0  # `ssh-keygen -R` leaves it empty
    if not is_known:
        notify("The console log has no host key, so the key of this first login is trusted.")
    options = {
        "HostKeyAlias": server["id"],
        "UserKnownHostsFile": _quoted(hosts),
        "StrictHostKeyChecking": "yes" if is_known else "accept-new",
        "CheckHostIP": "no",
        "UpdateHostKeys": "no",
        "LogLevel": "ERROR",
        "ConnectTimeout": "30",
        "ConnectionAttempts": "10",  # it may be rebooting
        **({"IdentityFile": _quoted(key.path), "IdentitiesOnly": "yes"} if key else {}),
    }
    defaults = [path.absolute() for path in (ssh_key(data), *former_ssh_keys(data))]
    others = [path for path in defaults if path != key.path] if key and key.path in defaults else []
    return [
        "ssh",
        *(f"-o{name}={value}" for name, value in options.items()),
        *(f"-oIdentityFile={_quoted(path)}" for path in others),
        "-l",
        user,
        "--",
        address,
    ]


async def _key_of(cloud: Cloud, server: Resource, data: Path) -> Key | None:
    """Return the local key of a server. `atoll rm` in another project may have deleted its pair."""
    name = server["key_name"]
    pairs = [pair for pair in await cloud.key_pairs() if pair["name"] == name]
    candidates = local_keys(data, *former_ssh_keys(data))
    keys = (key for key in candidates if key.pair_in(pairs) or key.pair_name == name)
    # A node that has not run the services since a key rotation has only the former default key.
    defaults = (key for key in local_keys(data) if key.path == ssh_key(data).absolute())
    return next(keys, None) or (next(defaults, None) if name == FIRST_KEY_PAIR else None)


async def _image_user(cloud: Cloud, server: Resource) -> str:
    images = await cloud.images(id=server["image"]["id"]) if server["image"] else []
    return str(images[0].get("os_admin_user") or "root") if images else "root"


def _quoted(path: Path) -> str:
    """Quote a path for ssh's options, which split at spaces and expand percent signs."""
    return '"{}"'.format(re.sub(r'["\\]', r"\\\g<0>", str(path)).replace("%", "%%"))
