"""Adds data whose blocks all differ to the commands of `qemu-io`.

`-P BYTE` fills every block alike, so it suits only single blocks and zeros. In its place,
`write -D SEED OFFSET SIZE` writes the seed's `distinct_bytes` for that range of the disk, and
`read -D SEED OFFSET SIZE` expects them. Such a read takes whole sectors, and a new connection.
"""

import json
import re
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit

from tests.distinct import distinct_bytes

_DISTINCT = re.compile(r"(?:read|write) -D (\d+) (-f )?(\w+) (\w+)")
_UNITS = {"k": 2**10, "M": 2**20}


@contextmanager
def qemu_programs(uri: str, commands: Sequence[str], *flags: str) -> Iterator[Iterator[list[str]]]:
    """Yield the command lines that run `commands` on a Unix socket. Each has to succeed."""
    with tempfile.TemporaryDirectory() as folder:
        yield _programs(uri, commands, flags, Path(folder))


def _programs(
    uri: str, commands: Sequence[str], flags: Sequence[str], folder: Path
) -> Iterator[list[str]]:
    for is_comparison, group in groupby(commands, lambda command: command.startswith("read -D")):
        if is_comparison:
            yield from (_comparison(uri, command, folder) for command in group)
        else:
            options = (f"--cmd={_with_source(command, folder)}" for command in group)
            yield ["qemu-io", "-f", "raw", *flags, *options, uri]


def _with_source(command: str, folder: Path) -> str:
    if not (match := _DISTINCT.fullmatch(command)):
        return command
    path, offset, size_bytes = _data_file(match, folder)
    return f"write -s {path} {match[2] or ''}{offset} {size_bytes}"


def _comparison(uri: str, command: str, folder: Path) -> list[str]:
    """qemu-io can write from a file, but cannot compare with one."""
    path, offset, size_bytes = _data_file(_DISTINCT.fullmatch(command), folder)
    parts = urlsplit(uri)
    server = {"type": "unix", "path": parse_qs(parts.query)["socket"][0]}
    export = {"driver": "nbd", "server": server, "export": unquote(parts.path[1:])}
    window = {"driver": "raw", "offset": offset, "size": size_bytes, "file": export}
    return ["qemu-img", "compare", "-f", "raw", str(path), f"json:{json.dumps(window)}"]


def _data_file(match: re.Match[str], folder: Path) -> tuple[Path, int, int]:
    offset, size_bytes = (
        int(text.rstrip("kM")) * _UNITS.get(text[-1], 1) for text in match.group(3, 4)
    )
    path = folder / f"{match[1]}-{offset}-{size_bytes}"
    path.write_bytes(distinct_bytes(size_bytes, int(match[1]), offset))
    return path, offset, size_bytes
