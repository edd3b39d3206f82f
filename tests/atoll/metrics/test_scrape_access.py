"""Who may scrape the metrics."""

import pytest

from atoll.config import Config, MetricsSettings
from atoll.errors import ConfigError, RefusedError
from atoll.metrics.access import ScrapeAccess, read_access
from atoll.world import real_world

TOKEN = b"0123456789abcdef"


def scope(client, authorization=None):
    headers = [] if authorization is None else [(b"authorization", authorization)]
    return {"client": (client, 50000), "server": ("192.0.2.1", 8080), "headers": headers}


@pytest.mark.parametrize(
    ("client", "by_default", "when_listed"),
    [
        ("127.0.0.1", True, True),
        ("::1", True, True),
        ("::ffff:127.0.0.1", True, True),
        ("192.0.2.1", True, True),
        ("192.0.2.2", False, False),
        ("198.51.100.7", False, True),
        ("::ffff:198.51.100.7", False, True),
        ("fe80::1%eth0", False, False),
    ],
)
def test_addresses(client, by_default, when_listed):
    assert ScrapeAccess().allows(scope(client)) == by_default
    assert ScrapeAccess(["198.51.100.0/24"]).allows(scope(client)) == when_listed


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_only_the_configured_bearer_token_is_accepted(tmp_path, encoding):
    (tmp_path / "token").write_bytes(f"{TOKEN.decode()}\r\n".encode(encoding))
    access = read_access(MetricsSettings(token_file=tmp_path / "token"), real_world().disk)
    assert access.allows(scope("192.0.2.2", b"Bearer " + TOKEN))
    for header in (None, b"Bearer", b"Bearer " + TOKEN[:-1], b"Basic " + TOKEN, b"Bearer \xff"):
        assert not access.allows(scope("192.0.2.2", header))
    assert not ScrapeAccess().allows(scope("192.0.2.2", b"Bearer "))


@pytest.mark.parametrize("content", [None, b"", b"short", TOKEN + b"\n" + TOKEN, TOKEN * 100])
def test_a_bad_token_file_is_refused(content, tmp_path):
    if content is not None:
        (tmp_path / "token").write_bytes(content)
    with pytest.raises(RefusedError, match=r"metrics\.token_file"):
        read_access(MetricsSettings(token_file=tmp_path / "token"), real_world().disk)


def test_a_bad_network_is_refused():
    with pytest.raises(ConfigError, match="allowed_networks"):
        Config({"metrics": {"allowed_networks": ["prometheus"]}})[MetricsSettings]
