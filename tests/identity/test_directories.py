"""One contract for all directories of users and groups: tables, LMDB, and a real LDAP server."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import Connection

from identity.credentials.passwords import FOR_MACHINES, hash_secret
from identity.driver.interface import (
    Directory,
    DirectoryError,
    Group,
    NameTakenError,
    Password,
    ReadOnlyError,
    User,
)
from identity.driver.kvs import KvsDirectory
from identity.driver.kvs_table import KvsTableDirectory, import_lmdb
from identity.driver.query import ALL, where
from identity.driver.sql import SqlDirectory
from tests.identity.remote_people import DOMAIN, new_tables, remote_people
from tests.identity.slapd import OPTIONS, group, slapd, user
from tests.tiers import needs

PEOPLE = ("ann", "bob", "cy")
MEMBERS = {"all": ["ann", "bob", "cy"], "some": ["bob"]}
LDIF = "".join(user(name, f"{name}'s") for name in PEOPLE) + "".join(
    group(name, members) for name, members in MEMBERS.items()
)


class _Bytes:
    """Randomness that is none."""

    def randbytes(self, n: int) -> bytes:
        return bytes(n)


def fill(directory: Directory) -> Directory:
    """Put in what the LDAP server is told by `LDIF`."""
    for name in PEOPLE:
        secret = hash_secret(f"{name}'s", FOR_MACHINES, _Bytes())  # type: ignore[arg-type]
        directory.put_user(
            User(
                id=f"id-{name}",
                name=name,
                domain_id=DOMAIN,
                extra={"email": f"{name}@example"},
                passwords=(Password(secret, 0.0, None, is_own_choice=False),),
            )
        )
    for name, members in MEMBERS.items():
        directory.put_group(Group(id=f"id-{name}", name=name, domain_id=DOMAIN))
        for member in members:
            directory.add_member(f"id-{name}", f"id-{member}")
    return directory


@pytest.fixture
def tables() -> Iterator[Connection]:
    with new_tables() as connection:
        yield connection


@pytest.fixture
def sql(tables: Connection) -> Directory:
    return fill(SqlDirectory(tables))


@pytest.fixture
def kvs(tmp_path: Path, tables: Connection) -> Directory:
    """The directory as an earlier version wrote it, after its import."""
    with closing(KvsDirectory(tmp_path / "kvs")) as old:
        fill(old)
    import_lmdb(tables, tmp_path / "kvs")
    return KvsTableDirectory(tables)


def test_a_repeated_import_does_not_bring_users_back(kvs, tables, tmp_path) -> None:
    user = kvs.users(ALL)[0]
    kvs.delete_user(user.id)
    import_lmdb(tables, tmp_path / "kvs")
    assert kvs.user(user.id) is None


@pytest.fixture(scope="module")
@needs("server")
def ldap_url() -> Iterator[str]:
    with slapd(LDIF) as url:
        yield url


@pytest.fixture
def ldap(ldap_url: str, tables: Connection) -> Iterator[Directory]:
    with remote_people(tables, {**OPTIONS, "url": ldap_url}) as directory:
        yield directory


@pytest.fixture(params=["sql", "kvs", pytest.param("ldap", marks=pytest.mark.server)])
def directory(request: pytest.FixtureRequest) -> Directory:
    found: Directory = request.getfixturevalue(request.param)
    return found


@pytest.fixture(params=["sql", "kvs"])
def writable(request: pytest.FixtureRequest) -> Directory:
    found: Directory = request.getfixturevalue(request.param)
    return found


def names(people: Any) -> list[str]:
    return [one.name for one in people]


def test_users_are_found(directory: Directory) -> None:
    assert names(directory.users(ALL)) == list(PEOPLE)
    ann = directory.user_named(DOMAIN, "ann")
    assert ann is not None
    assert directory.user(ann.id) == ann
    assert (ann.domain_id, ann.enabled, ann.extra["email"]) == (DOMAIN, True, "ann@example")
    assert directory.user_named("other", "ann") is None
    assert directory.user_named(DOMAIN, "a*") is None
    assert directory.user_named(DOMAIN, "dan") is None
    assert directory.user("none") is None
    assert names(directory.users(where(name="bob"))) == ["bob"]
    assert names(directory.users(replace(where(domain_id=DOMAIN), limit=2))) == ["ann", "bob"]
    assert names(directory.users(replace(ALL, marker=ann.id))) == ["bob", "cy"]


def test_groups_and_their_members(directory: Directory) -> None:
    everybody, some = directory.groups(ALL)
    assert (everybody.name, some.name) == ("all", "some")
    assert directory.group(some.id) == some
    assert directory.group("none") is None
    assert names(directory.members(everybody.id)) == list(PEOPLE)
    assert names(directory.members(some.id)) == ["bob"]
    bob, cy = (directory.user_named(DOMAIN, name) for name in ("bob", "cy"))
    assert bob is not None
    assert cy is not None
    assert names(directory.groups_of(bob.id)) == ["all", "some"]
    assert names(directory.groups_of(cy.id)) == ["all"]
    assert directory.groups_of("none") == []


def test_changes(writable: Directory) -> None:
    ann = writable.user("id-ann")
    assert ann is not None
    with pytest.raises(NameTakenError):
        writable.put_user(ann._replace(name="bob"))
    assert writable.user("id-ann") == ann


def test_names_and_memberships_go_with_their_holders(writable: Directory) -> None:
    ann = writable.user("id-ann")
    assert ann is not None
    writable.put_user(ann._replace(name="anna", options={"lock_password": True}))
    assert writable.user_named(DOMAIN, "ann") is None
    writable.put_user(ann._replace(id="id-new"))
    assert writable.remove_member("id-all", "id-ann")
    assert not writable.remove_member("id-all", "id-ann")
    writable.delete_user("id-bob")
    assert names(writable.members("id-all")) == ["cy"]
    assert writable.user_named(DOMAIN, "bob") is None
    writable.delete_group("id-all")
    assert writable.groups_of("id-cy") == []


def test_an_ldap_server_is_only_read(ldap: Directory) -> None:
    (ann, *_), (some, *_) = ldap.users(ALL), ldap.groups(ALL)
    for change in (
        lambda: ldap.put_user(ann),
        lambda: ldap.delete_user(ann.id),
        lambda: ldap.put_group(some),
        lambda: ldap.delete_group(some.id),
        lambda: ldap.add_member(some.id, ann.id),
        lambda: ldap.remove_member(some.id, ann.id),
    ):
        with pytest.raises(ReadOnlyError):
            change()


def test_an_ldap_server_that_is_away(tables: Connection) -> None:
    options = {**OPTIONS, "url": "ldapi://%2Fnowhere"}
    with remote_people(tables, options) as away, pytest.raises(DirectoryError):
        away.users(ALL)
