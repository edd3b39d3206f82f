"""The dashboard of a cloud of real processes, over TLS, with no more services than it needs."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import requests
import trustme

from atoll.world import real_world
from identity.bootstrap import first_passwords, secret_of
from tests.cloud.running_cloud import RunningCloud
from tests.distinct import distinct_bytes
from tests.tiers import needs

pytestmark = pytest.mark.slow


@pytest.fixture
@needs("process")
def cloud(tmp_path: Path) -> Iterator[RunningCloud]:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(str(tmp_path / "authority.pem"))
    issued = authority.issue_cert("127.0.0.1")
    issued.private_key_pem.write_to_path(str(tmp_path / "key.pem"))
    for pem in issued.cert_chain_pems:
        pem.write_to_path(str(tmp_path / "certificate.pem"), append=True)
    cloud = RunningCloud(tmp_path / "data")
    files = ("certificate", "key")
    flags = [("--set", f"server.tls_{one}={tmp_path}/{one}.pem") for one in files]
    cloud.start("--services", "identity,dashboard", "--workers", "1", *sum(flags, ()))
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


@pytest.mark.smoke
def test_objects_over_tls(cloud: RunningCloud, tmp_path: Path) -> None:
    (url,) = re.findall(r"^Dashboard +(https://\S+)$", cloud.screen, re.MULTILINE)
    browser = requests.Session()
    browser.verify = str(tmp_path / "authority.pem")
    browser.trust_env = False  # where machines name authorities of their own
    browser.headers["sec-fetch-site"] = "same-origin"
    assert "Sign in to Atoll" in browser.get(url, timeout=60).text
    world = real_world()
    password = first_passwords(secret_of(cloud.folder.root, world)).demo
    signed_in = browser.post(
        f"{url}/sign-in", data={"user": "demo", "password": password}, timeout=60
    )
    assert "<h1>Overview</h1>" in signed_in.text
    assert "Buckets" in signed_in.text
    assert "Volumes" not in signed_in.text, "a service that does not run leaves no dead link"
    (cookie,) = browser.cookies
    assert cookie.secure

    data = distinct_bytes(10_240_000)  # more than one piece
    browser.post(f"{url}/objects", data={"do": "create", "name": "photos"}, timeout=60)
    files = {"file": ("ä.bin", data)}
    stored = browser.post(f"{url}/objects/photos", files=files, timeout=60)
    assert "ä.bin" in stored.text
    found = browser.get(f"{url}/objects/photos/download", params={"name": "ä.bin"}, timeout=60)
    assert found.content == data
    assert found.headers["content-disposition"] == "attachment; filename*=UTF-8''%C3%A4.bin"
