"""The files that an import reads, as people save them."""

import pytest
import trustme

from atoll.aws.s3_client import trusting
from atoll.errors import OperatorError
from atoll.secret_input import read_secret
from storage.importer.minio_export import read_export
from tests.storage.importer.test_import_identities import archive, service_account


@pytest.mark.parametrize("data", [b"a b \n", b"a b\n  \n", "a b\r\n".encode("utf-16")])
def test_white_space_around_a_secret_is_ignored(tmp_path, data):
    (tmp_path / "secret").write_bytes(data)
    assert read_secret(tmp_path / "secret", "UNUSED", "") == "a b"


def test_a_ca_bundle_may_have_comments_in_any_script():
    bundle = "# Főtanúsítvány\n" + trustme.CA().cert_pem.bytes().decode()
    assert len(trusting(bundle).get_ca_certs()) == 1


@pytest.mark.parametrize(
    "changes",
    [
        {"users": {"x": {"secretKey": "secret", "status": "Enabled"}}},
        {"groups": {"x": {"members": [], "status": " enabled "}}},
        {"svcaccts": {"x": service_account("alice", status=None)}},
    ],
)
def test_an_unknown_status_is_not_taken_for_disabled(changes):
    with pytest.raises(OperatorError, match="'x' in the IAM export needs the status"):
        read_export(archive(**changes))
