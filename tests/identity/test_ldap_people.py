"""What entries of real directories mean, and what servers say that do not tell all."""

from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import pytest
from sqlalchemy import Connection

from atoll.listing import Filter, Page
from identity.driver.interface import Directory, DirectoryError
from identity.driver.ldap import directory as ldap_directory
from identity.driver.query import ALL, Truncated, where
from tests.identity.remote_people import DOMAIN, new_tables, remote_people
from tests.identity.slapd import OPTIONS, SUFFIX, WINDOWS, entry, group, slapd, user

pytestmark = pytest.mark.server

PEOPLE, GROUPS = f"ou=people,{SUFFIX}", f"ou=groups,{SUFFIX}"
GUIDS = {"ann": bytes(range(0xF0, 0x100)), "bob": b"all of it ASCII!", "cy": bytes(16)}
CONTROLS = {"ann": 512, "bob": 514, "cy": 66050}
LDIF = (
    "".join(
        user(name, f"{name}'s", objectGUID=GUIDS[name], userAccountControl=CONTROLS[name])
        for name in GUIDS
    )
    + user("dan", "dan's", objectGUID=b"none of them yet", description="FALSE")
    + user("Eve, the 1st", "eve's")
    + group("crew", ["ann", "cy"])
    + entry(
        f"cn=odd,{GROUPS}",
        objectClass="groupOfNames",
        cn="odd",
        member=[f"UserID=ANN , OU=People, {SUFFIX}", f"uid=bob,ou=elsewhere,{SUFFIX}"],
    )
    + entry(f"ou=deep,{PEOPLE}", objectClass="organizationalUnit", ou="deep")
    + entry(f"uid=fay,ou=deep,{PEOPLE}", objectClass="inetOrgPerson", uid="fay", cn="f", sn="f")
    + entry(
        f"cn=posix,{GROUPS}",
        objectClass="organizationalRole",
        cn="posix",
        description=["ann", "dan"],
    )
)
ALL_NAMES = ["Eve, the 1st", "ann", "bob", "cy", "dan"]


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with slapd(LDIF, schema=WINDOWS) as url:
        yield url


@pytest.fixture
def tables() -> Iterator[Connection]:
    with new_tables() as connection:
        yield connection


def enabled(directory: Directory) -> list[str]:
    """Return the names of those who may log in."""
    return [one.name for one in directory.users(ALL) if one.enabled]


@pytest.mark.parametrize(
    ("options", "names"),
    [
        ({}, ALL_NAMES),
        (
            {
                "user_enabled_attribute": "userAccountControl",
                "user_enabled_mask": "2",
                "user_enabled_default": "512",
                "user_enabled_invert": "true",
            },
            ["Eve, the 1st", "ann", "dan"],
        ),
        ({"user_enabled_attribute": "description"}, ["Eve, the 1st", "ann", "bob", "cy"]),
        (
            {
                "user_enabled_attribute": "description",
                "user_enabled_invert": "True",
                "user_enabled_default": "False",
            },
            ALL_NAMES,
        ),
        ({"user_enabled_default": "False"}, []),
        ({"user_enabled_default": "False", "user_attribute_ignore": "enabled"}, ALL_NAMES),
        (
            {"user_enabled_emulation": "true", "user_enabled_emulation_dn": f"CN=Crew,{GROUPS}"},
            ["ann", "cy"],
        ),
        ({"user_enabled_emulation": True}, []),
    ],
)
def test_who_may_log_in(
    url: str, tables: Connection, options: dict[str, Any], names: list[str]
) -> None:
    with remote_people(tables, {**OPTIONS, **options, "url": url}) as directory:
        assert enabled(directory) == names


def test_ids_that_are_no_text(url: str, tables: Connection) -> None:
    """Active Directory tells users apart by 16 bytes, which may or may not look like text."""
    options = {**OPTIONS, "url": url, "user_id_attribute": "objectGUID"}
    with remote_people(tables, options) as directory:
        for name in GUIDS:
            found = directory.user_named(DOMAIN, name)
            assert found is not None
            assert directory.user(found.id) == found
            assert len(found.id) == 64
        assert directory.user_named(DOMAIN, "Eve, the 1st") is None, "she has no id"
        assert len(directory.users(ALL)) == 4


def test_the_same_ids_as_before(url: str, tables: Connection) -> None:
    """Roles were given to these."""
    with remote_people(tables, {**OPTIONS, "url": url}) as directory:
        ann, crew = directory.user_named(DOMAIN, "ann"), directory.groups(where(name="crew"))[0]
    assert ann is not None
    assert ann.id == "c2b6c4bb0ea8db37590e223f6e648eff2e3bd8b18df9c3bf07b92e510a682084"
    assert crew.id == "6b119c7e11d808c65676e602ea4a8a8e0719a941a442c7a24e1ea6c3445d1aa8"


def test_members_are_compared_as_names(url: str, tables: Connection) -> None:
    with remote_people(tables, {**OPTIONS, "url": url}) as directory:
        groups = {one.name: one.id for one in directory.groups(ALL)}
        assert [one.name for one in directory.members(groups["odd"])] == ["ann"]
        assert [one.name for one in directory.members(groups["crew"])] == ["ann", "cy"]
        ann = directory.user_named(DOMAIN, "ann")
        assert ann is not None
        assert [one.name for one in directory.groups_of(ann.id)] == ["crew", "odd"]


def test_members_may_be_ids(url: str, tables: Connection) -> None:
    options = {
        "group_objectclass": "organizationalRole",
        "group_member_attribute": "description",
        "group_members_are_ids": "true",
    }
    with remote_people(tables, {**OPTIONS, **options, "url": url}) as directory:
        (posix,) = directory.groups(ALL)
        members = directory.members(posix.id)
        assert [one.name for one in members] == ["ann", "dan"]
        assert [one.name for one in directory.groups_of(members[1].id)] == ["posix"]


def test_scopes_filters_and_attributes(url: str, tables: Connection) -> None:
    options = {
        "query_scope": "SUB",
        "user_filter": "(!(uid=ann))",
        "user_additional_attribute_mapping": "sn:surname",
        "user_default_project_id_attribute": "cn",
        "user_attribute_ignore": "email",
    }
    with remote_people(tables, {**OPTIONS, **options, "url": url}) as directory:
        assert directory.user_named(DOMAIN, "ann") is None
        fay = directory.user_named(DOMAIN, "fay")
        assert fay is not None
        assert (fay.default_project_id, fay.extra["surname"]) == ("f", "f")
        (bob,) = directory.users(where(name="bob"))
        assert "email" not in bob.extra


@pytest.mark.parametrize(
    ("name", "operator", "names"),
    [
        ("ANN", "eq", ["ann"]),
        ("a*", "eq", []),
        ("an", "startswith", ["ann"]),
        ("N", "icontains", ["ann", "dan"]),
        ("N", "contains", []),
        ("bob,cy", "in", ["bob", "cy"]),
        ("ann", "neq", ["Eve, the 1st", "bob", "cy", "dan"]),
        ("", "contains", ALL_NAMES),
    ],
)
def test_the_server_looks_for_names(
    url: str, tables: Connection, name: str, operator: str, names: list[str]
) -> None:
    page = Page((Filter("name", operator, tuple(name.split(","))),))
    with remote_people(tables, {**OPTIONS, "url": url}) as directory:
        assert [one.name for one in directory.users(page)] == names
        if operator in ("eq", "in", "startswith"):  # however many others there are
            with patch.object(ldap_directory, "ENTRIES_MAX", 2):
                found = directory.users(page)
                assert [one.name for one in found] == names
                assert not isinstance(found, Truncated)


def test_a_listing_that_is_too_long_is_cut(url: str, tables: Connection) -> None:
    with (
        remote_people(tables, {**OPTIONS, "url": url, "page_size": 2}) as directory,
        patch.object(ldap_directory, "ENTRIES_MAX", 3),
    ):
        found = directory.users(ALL)
        assert (len(found), isinstance(found, Truncated)) == (3, True)
        assert [one.name for one in directory.users(where(name="dan"))] == ["dan"]


def test_a_server_that_tells_no_more(tables: Connection) -> None:
    """A limit on the size of answers is no end of what there is."""
    names = [f"u{number:02}" for number in range(12)]
    content = "".join(user(name, f"{name}'s") for name in names) + group("all", names)
    reader = {"user": f"uid=u00,{PEOPLE}", "password": "u00's"}
    with (
        slapd(content, limits="sizelimit 5") as url,
        remote_people(tables, {**OPTIONS, **reader, "url": url}) as directory,
    ):
        found = directory.users(ALL)
        assert (len(found), isinstance(found, Truncated)) == (5, True)
        last = directory.user_named(DOMAIN, "u11")
        assert last is not None
        (everybody,) = directory.groups(ALL)
        with pytest.raises(DirectoryError):
            directory.members(everybody.id)


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"password": "wrong"}, "invalidCredentials"),
        ({"user_tree_dn": f"ou=none,{SUFFIX}"}, "there is no"),
        ({"user_objectclass": "a)b"}, ""),
    ],
)
def test_faults_of_a_server_are_told(
    url: str, tables: Connection, options: dict[str, Any], why: str
) -> None:
    with remote_people(tables, {**OPTIONS, **options, "url": url}) as directory:
        with pytest.raises(DirectoryError) as failure:
            directory.user_named(DOMAIN, "ann")
        assert why in str(failure.value)


def test_people_without_groups(url: str, tables: Connection) -> None:
    options = {**OPTIONS, "url": url, "group_tree_dn": f"ou=none,{SUFFIX}"}
    with remote_people(tables, options) as directory:
        ann = directory.user_named(DOMAIN, "ann")
        assert ann is not None
        assert directory.groups_of(ann.id) == []


def test_connections_are_used_again(url: str, tables: Connection) -> None:
    """Also over a server that restarts: a closed one is noticed before it is used."""
    with slapd(LDIF, schema=WINDOWS) as other:
        options = {**OPTIONS, "url": f"{other},{url}"}
        directory_of_both = remote_people(tables, options)
        directory = directory_of_both.__enter__()
        assert len(directory.users(ALL)) == 5
    assert len(directory.users(ALL)) == 5, "the second server is asked"
    directory_of_both.__exit__(None, None, None)
