"""Rules of permissions, read as they stand, and what an operator may change in them."""

from pathlib import Path

import pytest

from atoll.errors import ConfigError
from atoll.policy import NOBODY, Caller, parse_rule, permits, read_rules

MEMBER = Caller(user_id="u", project_id="p", roles=frozenset(("member", "reader")))
MANAGER = Caller(user_id="m", domain_id="d", roles=frozenset(("manager",)))
SYSTEM = Caller(user_id="s", is_system=True, roles=frozenset(("reader",)))
PERMISSIONS = {"library:look": "public", "library:get_shelf": "reader@project or reader@system"}


@pytest.mark.parametrize(
    ("rule", "caller", "owners", "permitted"),
    [
        ("public", NOBODY, {}, True),
        ("authenticated", NOBODY, {}, False),
        ("authenticated", MEMBER, {}, True),
        ("member@project", MEMBER, {"project": "p"}, True),
        ("member@project", MEMBER, {"project": "q"}, False),
        ("member@project", MEMBER, {}, False),
        ("member@project", MEMBER, None, True),
        ("admin@project", MEMBER, None, False),
        ("member@network", MEMBER, {"project": "q", "network": "p"}, True),
        ("manager@domain", MANAGER, {"domain": "d"}, True),
        ("manager@domain", MANAGER, {"domain": "e"}, False),
        ("manager@project", MANAGER, {"project": ""}, False),
        ("@user", MEMBER, {"user": "u"}, True),
        ("@user", MEMBER, {"user": "v"}, False),
        ("reader@system", SYSTEM, {}, True),
        ("reader@system", MEMBER, {}, False),
        ("admin or reader", MEMBER, {}, True),
        ("admin or member@project", MEMBER, {"project": "p"}, True),
    ],
)
def test_rules(rule: str, caller: Caller, owners: dict[str, str] | None, permitted: bool) -> None:
    assert permits(parse_rule(rule), caller, owners) == permitted


@pytest.mark.parametrize(
    "text", ["", "member@", "member and reader", "Member", "a or", "role:admin"]
)
def test_what_is_no_rule(text: str) -> None:
    with pytest.raises(ValueError, match="role@scope"):
        parse_rule(text)


def test_an_operator_replaces_rules(tmp_path: Path) -> None:
    path = tmp_path / "policy.toml"
    path.write_text('"library:get_shelf" = "admin@system"\n')
    rules = read_rules(PERMISSIONS, path)
    assert {name: rule.text for name, rule in rules.items()} == {
        "library:look": "public",
        "library:get_shelf": "admin@system",
    }


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ('"library:get_shelv" = "public"', "library:get_shelv: there is no such permission"),
        ('"library:look" = "everybody!"', "is no role@scope"),
        ('"library:look" = 1', "must be a rule in quotes"),
        ("library", "not TOML"),
    ],
)
def test_a_bad_file_is_refused(tmp_path: Path, text: str, complaint: str) -> None:
    path = tmp_path / "policy.toml"
    path.write_text(text)
    with pytest.raises(ConfigError, match=complaint):
        read_rules(PERMISSIONS, path)


def test_a_missing_file_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="No such file"):
        read_rules(PERMISSIONS, tmp_path / "policy.toml")
