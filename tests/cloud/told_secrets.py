"""No secret may stand in a log: which ones a cloud has, and the lines in which it told one."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from atoll.cluster import read_cluster
from atoll.data_folder import DataFolder
from atoll.world import real_world
from identity.bootstrap import first_passwords
from storage.data_folder import StorageFolder

_KEPT = re.compile(
    r"""(?:^|\s)(?:key|secret_key|ST_KEY|AWS_SECRET_ACCESS_KEY)\s*=\s*["']?([\w+/-]{16,})"""
)
_PASSES = re.compile(
    r"gAAAAA[\w-]{40,}"  # a token of identity
    r"|AUTH_tk[\w-]{40,}"  # a token of the store
    r"|(?:signature|temp_url_sig)=[\w%+/-]{27,}",  # an address that lets in
    re.IGNORECASE,
)


def secrets_in(text: str) -> set[str]:
    """Return the keys in a file of users or credentials, or in what `atoll key create` says."""
    return set(_KEPT.findall(text))


def secrets_of(data: Path) -> set[str]:
    """Return what nobody but the owner of a data folder may read."""
    folder = StorageFolder(data)
    files = (path for path in (folder.credentials, folder.users) if path.exists())
    found = {secret for path in files for secret in secrets_in(path.read_text())}
    if cluster := read_cluster(real_world().disk, data):
        found |= {cluster.hash_salt, cluster.token_secret, *cluster.encryption_secrets}
        found |= set(first_passwords(bytes.fromhex(cluster.token_secret)))
    return found - {""}  # a retired master key


def told_secrets(data: Path, text: str, more: Iterable[str] = ()) -> Iterator[str]:
    """Walk the lines with a secret in a cloud's own log files, and in a text that it wrote.

    Args:
        data: folder of the cloud.
        text: what else it logged.
        more: secrets that are not in its folder.
    """
    secrets = secrets_of(data).union(more, *map(secrets_of, data.glob("node-*")))
    logs = (path.read_text(errors="replace") for path in DataFolder(data).log.parent.glob("*"))
    told = re.compile("|".join((_PASSES.pattern, *map(re.escape, secrets))), re.IGNORECASE)
    for log in (text, *logs):
        yield from (line for line in log.splitlines() if told.search(line))
