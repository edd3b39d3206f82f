"""The operator's certificate is checked before a start, and `--tls` creates one."""

import ssl
from datetime import timedelta

import pytest
import trustme
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store

from atoll.config import Config
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.up import certificate, request
from atoll.up.certificate import check_certificate, with_own_certificate
from atoll.world import real_world


@pytest.fixture
def check(tmp_path):
    issued = trustme.CA().issue_cert("cloud.example", "*.s3.example")
    issued.cert_chain_pems[0].write_to_path(tmp_path / "cert")
    issued.private_key_pem.write_to_path(tmp_path / "key")
    files = {"tls_certificate": tmp_path / "cert", "tls_key": tmp_path / "key"}
    return lambda **more: check_certificate(Config({"server": files | more}))


def test_a_certificate_for_the_name(check):
    assert check(name="Cloud.Example") == check(name="a.s3.example") == []
    with pytest.raises(OperatorError, match=r"not for a\.b\.s3\.example"):
        check(name="a.b.s3.example")


def test_a_certificate_for_a_name_that_was_not_given(check):
    (note,) = check()
    assert note.endswith("not for 127.0.0.1. Use --name cloud.example")


@pytest.mark.parametrize(
    ("addresses", "expected"),
    [(["127.0.0.1"], {"server.name": "cloud.example"}), (["192.0.2.1"], {}), ([], {})],
)
def test_the_certificates_name_is_the_default(check, tmp_path, monkeypatch, addresses, expected):
    monkeypatch.setattr(request, "resolve", lambda host: addresses if "example" in host else [host])
    files = {"tls_certificate": tmp_path / "cert", "tls_key": tmp_path / "key"}
    assert request.default_name(Config({"server": files})) == expected
    assert request.default_name(Config({"server": files | {"name": "a.s3.example"}})) == {}


def test_a_missing_certificate(check, tmp_path):
    (tmp_path / "cert").unlink()
    with pytest.raises(OperatorError, match=r"tls_certificate: cannot read .*: No such file"):
        check()


def test_a_certificate_in_der(check, tmp_path):
    path = tmp_path / "cert"
    path.write_bytes(ssl.PEM_cert_to_DER_cert(path.read_text()))
    with pytest.raises(OperatorError, match="openssl x509 -inform DER"):
        check()


@pytest.mark.parametrize("key_type", trustme.KeyType)
def test_the_key_of_another_certificate(check, tmp_path, key_type):
    trustme.CA(key_type=key_type).private_key_pem.write_to_path(tmp_path / "key")
    with pytest.raises(OperatorError, match="is not the key of the first certificate"):
        check()


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_from_a_windows_editor(check, tmp_path, encoding):
    for path in (tmp_path / "cert", tmp_path / "key"):
        path.write_bytes(path.read_text().replace("\n", "\r\n").encode(encoding))
    assert check(name="cloud.example") == []


def test_a_created_certificate_is_kept_until_its_name_changes_or_it_gets_old(tmp_path, monkeypatch):
    folder = DataFolder(tmp_path)

    def start(name):
        config = Config({"server": {"tls": True, "name": name}})
        assert check_certificate(with_own_certificate(config, folder, real_world())) == []
        return x509.load_pem_x509_certificate(folder.tls_server.read_bytes())

    first = start("a.example")
    authority = folder.tls_authority.read_bytes()
    assert b"PRIVATE" not in authority
    assert start("a.example") == first
    renamed = start("b.example")
    monkeypatch.setattr(certificate, "RENEW_BEFORE", certificate.LIFETIME + timedelta(days=1))
    renewed = start("b.example")
    assert renewed != renamed
    policy = PolicyBuilder().store(Store([x509.load_pem_x509_certificate(authority)]))
    policy.build_server_verifier(x509.DNSName("b.example")).verify(renewed, [])
