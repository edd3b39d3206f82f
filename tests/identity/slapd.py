"""An LDAP server of the tests' own: Debian's slapd on a Unix socket in a scratch folder."""

from __future__ import annotations

import shutil
import socket
import subprocess
import tempfile
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.cloud.running_cloud import wait_for

SLAPD = shutil.which("slapd", path="/usr/sbin:/usr/bin")
SUFFIX = "dc=example"
ROOT, ROOT_PASSWORD = f"cn=root,{SUFFIX}", "root's"
OPTIONS: Mapping[str, object] = {
    "user": ROOT,
    "password": ROOT_PASSWORD,
    "suffix": SUFFIX,
    "user_tree_dn": f"ou=people,{SUFFIX}",
    "user_id_attribute": "uid",
    "user_name_attribute": "uid",
    "group_tree_dn": f"ou=groups,{SUFFIX}",
    "group_name_attribute": "cn",
}
SETTINGS = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
{schema}
{limits}
database mdb
maxsize 268435456
suffix "{suffix}"
rootdn "{root}"
rootpw "{password}"
directory "{folder}/data"
"""
WINDOWS = """
attributetype ( 1.2.840.113556.1.4.2 NAME 'objectGUID' EQUALITY octetStringMatch
  SYNTAX 1.3.6.1.4.1.1466.115.121.1.40 SINGLE-VALUE )
attributetype ( 1.2.840.113556.1.4.8 NAME 'userAccountControl' EQUALITY integerMatch
  SYNTAX 1.3.6.1.4.1.1466.115.121.1.27 SINGLE-VALUE )
objectclass ( 1.2.840.113556.1.5.9 NAME 'windowsUser' SUP top AUXILIARY
  MAY ( objectGUID $ userAccountControl ) )
"""
"""What entries of Active Directory have, and others have not."""


def entry(dn: str, **attributes: object) -> str:
    """Return an entry in LDIF."""
    lines = [f"dn: {dn}"]
    for name, value in attributes.items():
        for one in value if isinstance(value, list) else [value]:
            data = one if isinstance(one, bytes) else str(one).encode()
            lines.append(f"{name}:: {b64encode(data).decode()}")
    return "\n".join(lines) + "\n\n"


def user(name: str, password: str, **more: object) -> str:
    """Return a user in LDIF; bytes are written as such."""
    escaped = name.replace(",", "\\,")
    dn = f"uid={escaped},ou=people,{SUFFIX}"
    kinds = ["inetOrgPerson", *(["windowsUser"] if more else [])]
    return entry(
        dn, objectClass=kinds, uid=name, cn=name, sn=name, userPassword=password,
        mail=f"{name}@example", **more,
    )  # fmt: skip


def group(name: str, members: list[str]) -> str:
    """Return a group in LDIF."""
    dns = [f"uid={member},ou=people,{SUFFIX}" for member in members]
    return entry(f"cn={name},ou=groups,{SUFFIX}", objectClass="groupOfNames", cn=name, member=dns)


def _answers(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as connection:
        return connection.connect_ex(str(path)) == 0


@contextmanager
def slapd(content: str, *, schema: str = "", limits: str = "sizelimit unlimited") -> Iterator[str]:
    """Run a server with some content until the end of the block; have its URL."""
    if SLAPD is None:
        pytest.skip("slapd is not installed; see tools/clients.sh")
    folder = Path(tempfile.mkdtemp(prefix="atoll-slapd-"))
    (folder / "data").mkdir()
    settings = SETTINGS.format(
        suffix=SUFFIX,
        root=ROOT,
        password=ROOT_PASSWORD,
        folder=folder,
        schema=schema,
        limits=limits,
    )
    (folder / "slapd.conf").write_text(settings)
    units = (
        entry(f"ou={one},{SUFFIX}", objectClass="organizationalUnit")
        for one in ("people", "groups")
    )
    top = entry(SUFFIX, objectClass=["dcObject", "organization"], o="example")
    url = f"ldapi://{quote(str(folder / 'socket'), safe='')}"
    try:
        added = subprocess.run(
            [Path(SLAPD).with_name("slapadd"), "-q", "-f", folder / "slapd.conf"],
            input=top + "".join(units) + content,
            text=True,
            capture_output=True,
        )
        assert added.returncode == 0, added.stderr
        log = folder / "log"  # no pipe: it would stop the server once it is full
        with log.open("wb") as said:
            command = [SLAPD, "-f", folder / "slapd.conf", "-h", url, "-d", "stats"]
            server = subprocess.Popen(command, stderr=said)
        try:
            wait_for(lambda: _answers(folder / "socket") or server.poll() is not None)
            assert server.poll() is None, log.read_text()
            yield url
        finally:
            server.terminate()
            server.wait(timeout=30)
    finally:
        shutil.rmtree(folder)
