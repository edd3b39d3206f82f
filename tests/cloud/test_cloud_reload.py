"""Users and certificates change while clients go on; what cannot be used changes nothing."""

import signal
import ssl
from pathlib import Path

import pytest
import trustme

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import Broken, Login, SwiftClient, log_in
from tests.distinct import distinct_bytes

pytestmark = pytest.mark.slow

OTHER_USER = '\n[[user]]\nname = "other:admin"\nkey = "{key}"\nroles = ["admin"]\n'
HALF, REST = distinct_bytes(300_000, seed=1), distinct_bytes(300_000, seed=2)


@pytest.mark.long
@pytest.mark.parametrize("nodes", [(), ("--nodes", "2")], ids=["alone", "two nodes"])
def test_users_change_while_clients_go_on(cloud: RunningCloud, nodes: tuple[str, ...]) -> None:
    cloud.start("--workers", "1", *nodes)
    login, users = log_in(cloud), cloud.storage.users
    before = users.read_text()
    with SwiftClient(cloud, login) as upload, SwiftClient(cloud, login) as client:
        assert client.put("/c").status == 201
        upload.begin("PUT", "/c/o", {"Content-Length": str(2 * len(HALF))})
        upload.send(HALF)
        users.write_text(before + OTHER_USER.format(key="one"))
        assert cloud.atoll("reload").stdout == "reloaded\n"
        other = log_in(cloud, "other:admin", "one")
        upload.send(REST)
        assert upload.end().status == 201
        assert client.get("/c/o").body == HALF + REST
        users.write_text(before + "[[user]]")
        refused = cloud.atoll("reload")
        assert refused.returncode == 2
        assert "user 2: name must be" in refused.stderr
        with SwiftClient(cloud, other) as stranger:
            assert stranger.get("").status == 204
            users.write_text(before + OTHER_USER.format(key="two"))
            cloud.signal(signal.SIGHUP)
            wait_for(lambda: stranger.get("").status == 401)
        assert client.get("").status == 200
    assert cloud.stop() == 0
    assert '"died"' not in cloud.errors


@pytest.mark.long
def test_a_renewed_certificate(cloud: RunningCloud, tmp_path: Path) -> None:
    chain, key = tmp_path / "chain.pem", tmp_path / "key.pem"

    def renew() -> ssl.SSLContext:
        authority = trustme.CA()
        issued = authority.issue_cert("127.0.0.1")
        issued.cert_chain_pems[0].write_to_path(chain)
        issued.private_key_pem.write_to_path(key)
        context = ssl.create_default_context()
        authority.configure_trust(context)
        return context

    def is_trusted(context: ssl.SSLContext) -> bool:
        try:
            with SwiftClient(cloud, Login("", ""), tls=context) as client:
                return client.get("/healthcheck").body == b"OK"
        except Broken:
            return False

    old = renew()
    files = ("--set", f"server.tls_certificate={chain}", "--set", f"server.tls_key={key}")
    cloud.start("--workers", "1", *files)
    assert is_trusted(old)
    new = renew()
    wait_for(lambda: is_trusted(new))
    assert not is_trusted(old)
