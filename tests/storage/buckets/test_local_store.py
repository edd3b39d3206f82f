"""The commands find a local store by themselves, also if it has an operator's certificate."""

import os
import subprocess
import sys

import pytest
import trustme

from atoll.testing import temporary_store

pytestmark = [pytest.mark.long, pytest.mark.process]


def test_https_with_a_certificate_for_another_name(tmp_path):
    certificate = trustme.CA().issue_cert("store.example")
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "crt")
    certificate.private_key_pem.write_to_path(tmp_path / "key")
    tls = f"--set=server.tls_certificate={tmp_path}/crt", f"--set=server.tls_key={tmp_path}/key"
    with temporary_store(*tls, "--set=s3.keep_deleted_days=5", buckets=["provided"]) as store:
        variables = {"PATH": os.environ["PATH"], "ATOLL_DATA": store.data, "HOME": tmp_path}

        def run(*words, status=0):
            command = [sys.executable, "-m", *words]
            done = subprocess.run(
                command, env=variables, capture_output=True, text=True, timeout=60
            )
            assert done.returncode == status, done.stderr
            return done.stdout + done.stderr

        mc = "storage.minio.client.command"
        run(mc, "mb", "local/created")
        for name in "provided", "created":
            assert "Keep deleted  5d" in run("atoll", "bucket", "show", name)
        alias = "alias", "set", "s", store.endpoint_url, "--", store.access_key, store.secret_key
        assert "certificate" in run(mc, *alias, status=2)
        run(mc, "--insecure", *alias)
        assert "is ready" in run(mc, "ready", "s", "--insecure")
