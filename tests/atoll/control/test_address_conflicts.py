"""Listening sockets use SO_REUSEPORT, so the kernel would let two servers share an address."""

import pytest

from atoll.config import Config
from atoll.control.bootstrap import plan
from atoll.errors import ConfigError
from atoll.registry import SERVICES
from storage.placement.node_file import NodeIdentity


@pytest.fixture(autouse=True)
def main_address(monkeypatch):
    monkeypatch.setattr("atoll.control.bootstrap.main_addresses", lambda: ["10.0.0.1"])


def planned(store, settings, node=None):
    return plan(Config().replace("the test", {"server.listen": store, **settings}), SERVICES, node)


@pytest.mark.parametrize(
    ("store", "settings", "message"),
    [
        ("127.0.0.1:5000", {}, "control.listen=HOST:PORT"),
        ("127.0.0.1:4998", {"server.nodes": 3}, "127.0.0.1:5000 is also used for server.listen"),
        ("10.0.0.1:80", {"control.listen": "10.0.0.1:80"}, "control.listen="),
        ("0.0.0.0:80", {"control.listen": "10.0.0.1:80"}, "control.listen="),
        ("10.0.0.1:80", {"control.listen": "0.0.0.0:80"}, "control.listen="),
        ("10.0.0.1:80", {"control.listen": "10.0.0.1:080"}, "control.listen="),
        ("[::]:80", {"control.listen": "[::1]:80"}, "control.listen="),
        ("[0::1]:80", {"control.listen": "[::1]:80"}, "control.listen="),
        ("[::1]:80", {"control.admin_listen": "[::1]:80"}, "control.admin_listen="),
        ("127.0.0.1:80", {"bus.listen": "localhost:80"}, "bus.listen="),
        ("127.0.0.1:80", {"bus.listen": "127.0.0.1:5000"}, "also used for control.listen"),
        ("[::1]:80", {"bus.listen": "[::1]:0", "control.admin_listen": "[::1]:0"}, "bus.listen="),
    ],
)
def test_a_shared_address_is_refused(store, settings, message):
    with pytest.raises(ConfigError, match=message):
        planned(store, settings)


@pytest.mark.parametrize(
    ("store", "services"),
    [("0.0.0.0:80", "10.0.0.2:80"), ("127.0.0.1:0", "127.0.0.1:0")],
)
def test_distinct_addresses_may_have_the_same_port(store, services):
    assert planned(store, {"control.listen": services}).instances[0].listen == (services,)


@pytest.mark.parametrize(
    ("port", "services", "flag"),
    [(8080, "storage", "--listen HOST"), (5000, "identity", "--set control.listen=")],
)
def test_the_address_for_other_nodes_is_not_shared(port, services, flag):
    node = NodeIdentity("2" * 32, 1, f"10.0.0.2:{port}")
    with pytest.raises(ConfigError, match=f"traffic between nodes; .* {flag}"):
        planned("10.0.0.2:8080", {"control.services": [services]}, node)


def test_a_node_without_services_keeps_their_port_for_its_store():
    settings = {"control.services": ["storage"], "identity.home": "http://one/identity"}
    result = planned("10.0.0.2:5000", settings, NodeIdentity("2" * 32, 1, "10.0.0.2:6201"))
    assert result.instances[0].listen == ("127.0.0.1:0",)
    assert "forwards no clients" in result.problems[0]
