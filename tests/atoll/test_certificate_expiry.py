"""Each certificate of a node is found, and reported from three weeks before it expires."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from atoll.config import Config
from atoll.crypto import certificate_expiry
from atoll.crypto.authority import CURVE, Authority
from atoll.crypto.certificate_expiry import ExpiryWatch, expiry_text, find_expiry
from atoll.data_folder import DataFolder
from atoll.metrics import Metrics
from atoll.metrics.table import CERTIFICATE_EXPIRING, CERTIFICATE_EXPIRY
from atoll.up.certificate import with_own_certificate
from atoll.world import real_world
from storage.data_folder import StorageFolder
from storage.fleet.health import Severity, check_fleet
from storage.fleet.status import fleet_status
from storage.preflight import check_certificates
from storage.processes.stored_authorities import report_authorities
from storage.volume.hosting.tcp import server_tls
from tests.storage.fleet.fleet_samples import address, first_rings

WORLD = real_world()


def until(days):
    now = datetime.now(UTC)
    return now - timedelta(days=100), now + timedelta(days=days, hours=1)


def authority(days, name="authority"):
    return Authority.create(name, ec.generate_private_key(CURVE), until(days))


def leaf(days, signer=None):
    """Return a certificate with its key."""
    usages = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
    return (signer or authority(900)).issue("leaf", until(days), usages, ["127.0.0.1"])


def server_config(path, **supervisor):
    server = {"tls_certificate": str(path), "tls_key": str(path)}
    return Config({"server": server, "supervisor": supervisor})


def look(watch, metrics=None):
    watch.look()
    return watch.report(metrics)


def test_all_configured_files_are_found(tmp_path):
    def file(name):
        (tmp_path / name).write_bytes(leaf(5))
        return str(tmp_path / name)

    provider = {"issuer": "https://id.test", "ca_file": file("oidc")}
    nodes = {name: file(name) for name in ("tls_certificate", "tls_key", "tls_authority")}
    tables = {
        "server": {"tls_certificate": file("https"), "tls_key": file("https")},
        "nodes": nodes,
        "transit": {"url": "https://vault.test", "token_file": "t", "ca_file": file("vault")},
        "oidc": {"providers": {"corp": provider}},
        "database": {"url": f"postgresql://h/d?sslcert={file('client')}&sslrootcert={file('db')}"},
    }
    entries = look(ExpiryWatch(Config(tables), tmp_path, WORLD))
    assert {entry["name"]: entry["is_own"] for entry in entries} == {
        "server.tls_certificate": True,
        "nodes.tls_certificate": True,
        "nodes.tls_authority": False,
        "transit.ca_file": False,
        "oidc.providers.corp.ca_file": False,
        "database.url sslcert": True,
        "database.url sslrootcert": False,
    }
    assert all(entry["is_expiring"] for entry in entries)


def test_created_certificates_are_found_and_far_from_their_end(tmp_path):
    config = with_own_certificate(Config(), DataFolder(tmp_path), WORLD)
    (folder := StorageFolder(tmp_path).volume_tls).mkdir(parents=True)
    server_tls(WORLD, folder, "10.0.0.1")
    entries = look(ExpiryWatch(config, tmp_path, WORLD))
    names = ["server.tls_certificate", "authority of server.tls", "volumes server-10.0.0.1"]
    assert [entry["name"] for entry in entries] == names
    assert not any(entry["is_expiring"] for entry in entries)


@pytest.mark.parametrize(
    ("days", "settings", "is_expiring", "words"),
    [
        (21, {}, False, "in 21 days"),
        (20, {}, True, "in 20 days"),
        (3, {"certificate_warning_days": 2}, False, "in 3 days"),
        (-1, {}, True, "expired on"),
    ],
)
def test_the_warning_begins_in_time(tmp_path, days, settings, is_expiring, words):
    (path := tmp_path / "server.pem").write_bytes(leaf(days))
    metrics, label = Metrics(), ("server.tls_certificate",)
    (entry,) = look(ExpiryWatch(server_config(path, **settings), tmp_path, WORLD), metrics)
    assert entry["is_expiring"] == metrics.gauge(CERTIFICATE_EXPIRING)[label] == is_expiring
    expected_s = until(days)[1].timestamp()
    assert metrics.gauge(CERTIFICATE_EXPIRY)[label] == pytest.approx(expected_s, abs=60)
    assert words in expiry_text(entry)
    assert str(path) in expiry_text(entry)


def test_a_file_is_read_again_only_when_it_changes_and_damage_is_ignored(tmp_path):
    (path := tmp_path / "server.pem").write_bytes(leaf(5))
    watch = ExpiryWatch(server_config(path), tmp_path, WORLD)
    assert look(watch)[0]["is_expiring"]
    with patch.object(certificate_expiry, "read_expiry", side_effect=AssertionError):
        assert look(watch)[0]["is_expiring"]
    path.write_bytes(b"-----BEGIN CERTIFICATE-----\n\xff")
    assert look(watch)[0]["is_expiring"]
    path.write_bytes(leaf(90))
    assert not look(watch)[0]["is_expiring"]


@pytest.mark.parametrize(
    ("certificates", "is_own", "subject"),
    [
        ([("leaf", 90), ("intermediate", 5)], True, "CN=intermediate"),
        ([("a", 900), ("b", 5)], False, "CN=b"),
        ([("a", 900), ("a", 5), ("b", 500)], False, "CN=b"),
        ([(f"public{days}", days) for days in range(-1, 11)], False, "CN=public10"),
    ],
    ids=["chain", "authorities", "renewed-authority", "public-collection"],
)
def test_which_certificate_of_a_file_counts(certificates, is_own, subject):
    pem = b"".join(authority(days, name).public_pem for name, days in certificates).decode()
    assert find_expiry("name", pem, is_own=is_own).subject == subject


def test_doctor_checks_a_cloud_that_is_not_running(tmp_path):
    assert check_certificates(tmp_path) == ""
    (path := tmp_path / "server.pem").write_bytes(leaf(-2))
    settings = f'[server]\ntls_certificate = "{path}"\ntls_key = "{path}"\n'
    DataFolder(tmp_path).config_file.write_text(settings)
    assert f"CN=leaf of {path} (server.tls_certificate) expired" in check_certificates(tmp_path)


def test_health_reports_the_authorities_that_are_stored_for_other_sites():
    site = SimpleNamespace(ca_pem=authority(5).public_pem.decode())
    offsite = SimpleNamespace(ca_pems={"vault": authority(-1).public_pem.decode(), "public": ""})
    context = SimpleNamespace(config=Config(), world=WORLD, metrics=Metrics())
    status = report_authorities(context, site, offsite)
    keeper = {
        "name": "keeper",
        "role": "keeper",
        "phase": "running",
        "reason": "",
        "status": status,
    }
    report = {"is_up": True, "is_stopping": False, "listen": "", "uptime_s": 1, "roles": [keeper]}
    fleet = fleet_status(first_rings(1), {address(0): report}, {})
    expired, expiring = (one for one in check_fleet(fleet, 5) if "certificate" in one.check)
    assert (expired.severity, expired.check) == (Severity.WARNING, "certificate_expired")
    assert "of off-site target vault expired on" in expired.message
    assert "of the primary site expires on" in expiring.message
    assert context.metrics.gauge(CERTIFICATE_EXPIRING)["the primary site",] == 1
