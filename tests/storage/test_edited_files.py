"""Every file that a person edits is read as any editor saves it."""

import codecs
import json
from base64 import b64encode
from collections.abc import Callable
from pathlib import Path

import pytest

from atoll.cluster import create_cluster, read_cluster, write_cluster
from atoll.config import ServerSettings, load_config
from atoll.errors import OperatorError
from atoll.policy.table import read_rules
from atoll.text_files import parse_toml
from atoll.world import real_world
from ring.edit import parse_device_list
from storage.auth.users_file import read_users_file
from storage.s3.encryption.keyring import read_key_file
from storage.swift.sync.realms import Realms

WORLD = real_world()
SECRET = b64encode(bytes(32)).decode()


def read_settings(path: Path) -> object:
    return load_config(path)[ServerSettings].workers


def read_users(path: Path) -> object:
    return read_users_file(path, WORLD)


def read_policy(path: Path) -> object:
    return read_rules({"a:b": "public"}, path)


def read_keys(path: Path) -> object:
    return {name: key.versions for name, key in read_key_file(path, WORLD).items()}


def read_realms(path: Path) -> object:
    return Realms.load(path).info()


def read_devices(path: Path) -> object:
    return parse_device_list(path.read_bytes(), "list")


FILES: dict[str, tuple[Callable[[Path], object], str]] = {
    "atoll.toml": (read_settings, "# für 日本\n[server]\nworkers = 3\n"),
    "users.toml": (read_users, '# für 日本\n[[user]]\nname = "a:müller"\nkey = "k"\n'),
    "policy.toml": (read_policy, '# für 日本\n"a:b" = "authenticated"\n'),
    "keys.toml": (read_keys, f'# für 日本\n[keys."schlüssel".versions]\n1 = "{SECRET}"\n'),
    "realms.conf": (read_realms, "# für 日本\n[é]\nkey = k\ncluster_x = https://x.example/v1/\n"),
    "devices.jsonl": (read_devices, '{"zone": 1}\n\n{"ip": "ü"}\n'),
}
SAVED_AS = {
    "UTF-8": (b"", "utf-8"),
    "UTF-8 with a mark": (codecs.BOM_UTF8, "utf-8"),
    "UTF-16": (codecs.BOM_UTF16_LE, "utf-16-le"),
    "UTF-16, big end first": (codecs.BOM_UTF16_BE, "utf-16-be"),
}


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("saved_as", SAVED_AS)
def test_a_file_says_the_same_however_it_was_saved(
    name: str, line_end: str, saved_as: str, tmp_path: Path
) -> None:
    read, text = FILES[name]
    path = tmp_path / name
    path.write_text(text, encoding="utf-8")
    expected = read(path)
    assert expected
    mark, encoding = SAVED_AS[saved_as]
    path.write_bytes(mark + text.replace("\n", line_end).encode(encoding))
    assert read(path) == expected


def test_secrets_that_were_opened_in_an_editor(tmp_path: Path) -> None:
    cluster = create_cluster(WORLD)
    write_cluster(WORLD.disk, tmp_path, cluster)
    path = tmp_path / "cluster.json"
    path.write_bytes(codecs.BOM_UTF8 + path.read_bytes().replace(b"\n", b"\r\n"))
    assert json.loads(path.read_bytes())
    assert read_cluster(WORLD.disk, tmp_path) == cluster


def test_an_encoding_that_nobody_can_know_matters_in_values_alone(tmp_path: Path) -> None:
    assert parse_toml("# für\na = 1".encode("latin-1")) == {"a": 1}
    with pytest.raises(ValueError, match=r"a\.b 2\.c is not in UTF-8; save the file in that"):
        parse_toml('[a]\nb = ["ü", {c = "'.encode() + b'\xfc"}]')
    for name in ("users.toml", "policy.toml", "keys.toml", "realms.conf", "devices.jsonl"):
        read, text = FILES[name]
        path = tmp_path / name
        path.write_bytes(text.replace("日本", "").replace('"authe', '"ü').encode("latin-1"))
        with pytest.raises(OperatorError, match="not in UTF-8"):
            read(path)
