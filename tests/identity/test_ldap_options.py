"""Options of an LDAP server: read as Keystone documents them, or refused by name."""

from typing import Any

import pytest

from identity.driver.ldap.names import is_name, own_attribute, read_name
from identity.driver.ldap.options import LdapOptions
from identity.driver.values import OptionError, read_options
from tests.identity.identity_cloud import IdentityCloud


@pytest.mark.parametrize(
    ("name", "given", "meant"),
    [
        ("user_enabled_invert", "false", False),
        ("user_enabled_invert", "True", True),
        ("use_tls", "0", False),
        ("use_tls", "on", True),
        ("page_size", "100", 100),
        ("user_enabled_mask", "2", 2),
        ("user_enabled_default", 512, "512"),
        ("query_scope", "SUB", "sub"),
        ("chase_referrals", "False", False),
        ("url", "ldap://host", ("ldap://host:389",)),
        ("url", "ldap://host:3389/", ("ldap://host:3389",)),
        ("url", "ldaps://a,ldap://b ldap://[::1]", ("ldaps://a:636", "ldap://b:389", "ldap://[::1]:389")),
        ("url", "ldapi://%2Frun%2Fldapi", ("ldapi://%2Frun%2Fldapi",)),
        ("user_filter", "memberOf=cn=x,dc=y", "(memberOf=cn=x,dc=y)"),
        ("user_filter", "", ""),
        ("user_attribute_ignore", "a, b", ("a", "b")),
        ("user_attribute_ignore", ["a", "b"], ("a", "b")),
        ("user_additional_attribute_mapping", "gecos:about", {"gecos": "about"}),
        ("pool_retry_delay", "0.5", 0.5),
        ("user_tree_dn", None, None),
    ],
)  # fmt: skip
def test_what_values_mean(name: str, given: object, meant: object) -> None:
    assert getattr(read_options(LdapOptions, {name: given}), name) == meant


WRONG: list[tuple[dict[str, Any], str]] = [
    ({"use_tls": "perhaps"}, "use_tls must be true or false"),
    ({"use_tls": 2}, "use_tls must be true or false"),
    ({"page_size": "many"}, "page_size must be an integer of at least 0"),
    ({"page_size": True}, "page_size must be an integer"),
    ({"pool_size": 0}, "pool_size must be an integer of at least 1"),
    ({"pool_retry_delay": -1}, "pool_retry_delay must be a number of seconds"),
    ({"query_scope": "all"}, "query_scope must be one of one, sub"),
    ({"tls_req_cert": "maybe"}, "tls_req_cert must be one of demand"),
    ({"tls_cacertfile": "/none.pem"}, "tls_cacertfile must be the absolute path"),
    ({"chase_referrals": True}, "chase_referrals true is not supported"),
    ({"url": ""}, "url must not be empty"),
    ({"url": "http://host"}, "url 'http://host' must be ldap://host"),
    ({"url": "ldap://host:x"}, "has an invalid port"),
    ({"url": "ldap://host/dc=x"}, "must not have a path"),
    ({"url": "ldaps://host", "use_tls": True}, "use_tls applies only to ldap://"),
    ({"user_tree_dn": "people"}, "user_tree_dn must be a distinguished name"),
    ({"user_filter": "(a=b"}, "user_filter '(a=b' is not a valid search filter"),
    ({"user_id_attribute": " "}, "user_id_attribute must not be empty"),
    ({"user_additional_attribute_mapping": ["a"]}, "must be a list of"),
    ({"user_additional_attribute_mapping": ["a:enabled"]}, "cannot set enabled"),
    ({"suffix": 1}, "suffix must be a string"),
]


@pytest.mark.parametrize(("given", "why"), WRONG)
def test_what_cannot_be_is_named(given: dict[str, Any], why: str) -> None:
    with pytest.raises(OptionError) as refusal:
        read_options(LdapOptions, given)
    assert why in str(refusal.value)


async def test_a_configuration_is_checked_when_it_is_put(cloud: IdentityCloud) -> None:
    admin = cloud.admin
    domain = await admin.make("/v3/domains", "domain", name="firm")
    path = f"/v3/domains/{domain['id']}/config"
    for config, why in (
        ({"ldap": {"use_tls": "perhaps"}}, "use_tls must be true or false, not 'perhaps'"),
        ({"ldap": {"user_allow_create": False}}, "Option user_allow_create in group ldap"),
        ({"identity": {"driver": "pam"}}, "driver must be one of sql, kvs, ldap"),
        ({"identity": {"list_limit": 0}}, "list_limit must be an integer of at least 1"),
    ):
        answer = await admin.ask("PUT", path, {"config": config})
        assert (answer.status, why in answer.json["error"]["message"]) == (403, True), answer
    assert (await admin.ask("GET", path)).status == 404, "nothing was changed"
    config = {"ldap": {"url": "ldaps://host", "page_size": "100"}}
    shown = (await admin.do("PUT", path, {"config": config}, 201)).json["config"]
    assert shown == config, "as it was given"
    change = {"config": {"ldap": {"use_tls": True}}}
    answer = await admin.ask("PATCH", path, change)
    assert "use_tls applies only to ldap://" in answer.json["error"]["message"]
    default = await admin.get("/v3/domains/config/ldap/default")
    assert default["config"]["ldap"]["user_enabled_mask"] == 0
    assert "password" not in default["config"]["ldap"]


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("cn=Ann Lee,ou=People,dc=x", "CN=ann  lee, OU=people , DC=x"),
        ("cn=Lee\\, Ann,dc=x", "cn=Lee\\2C Ann,dc=x"),
        ("uid=a+cn=b,dc=x", "cn=b+uid=a,dc=x"),
        ("cn=M\\C3\\BCller,dc=x", "cn=müller,dc=x"),
        ("commonName=a,2.5.4.11=b", "cn=a,ou=b"),
        ("cn=a\\=b\\ ,dc=x", "cn=a=b,dc=x"),
        ("cn=a\\\\,dc=x", "cn=a\\5c,dc=x"),
    ],
)
def test_names_are_the_same_however_they_are_written(one: str, other: str) -> None:
    assert is_name(one)
    assert read_name(one) == read_name(other)
    assert read_name(one) != read_name("cn=a,dc=x")
    assert own_attribute("UID=Ann\\2C B,dc=x") == ("uid", "Ann, B")


@pytest.mark.parametrize("text", ["people", "=x", "dc=x\\", "a=b,c", "a=b,,c=d"])
def test_what_is_no_name(text: str) -> None:
    assert not is_name(text)
