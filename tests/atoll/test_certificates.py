"""A renewed certificate is shown to whoever connects next; what cannot be used changes nothing."""

import ssl
from functools import partial
from pathlib import Path

import pytest
import trustme

from atoll.crypto.certificates import LOOK_INTERVAL_S, Certificates, load_chain
from atoll.errors import RefusedError

AUTHORITY = trustme.CA()


class Clock:
    """A clock that a test moves on."""

    def __init__(self) -> None:
        self.now_s = 0.0

    def wall_ns(self) -> int:
        return int(self.now_s * 1e9)

    def monotonic_s(self) -> float:
        return self.now_s


def issue(folder: Path) -> tuple[Path, Path]:
    """Put a new certificate and its key into a folder, as certbot does: one after the other."""
    files = folder / "chain.pem", folder / "key.pem"
    issued = AUTHORITY.issue_cert("localhost")
    for path, blob in zip(files, (issued.cert_chain_pems[0], issued.private_key_pem), strict=True):
        fresh = path.with_suffix(".new")
        blob.write_to_path(fresh)
        fresh.replace(path)
    return files


def serve_with(certificate: Path, key: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_chain(context, certificate, key)
    return context


def test_a_renewed_certificate_is_used_within_a_second(tmp_path: Path) -> None:
    clock, files = Clock(), issue(tmp_path)
    certificates = Certificates(partial(serve_with, *files), files, clock)
    first = certificates()
    clock.now_s += LOOK_INTERVAL_S
    assert certificates() is first
    issue(tmp_path)
    assert certificates() is first
    clock.now_s += LOOK_INTERVAL_S
    assert certificates() is not first


def test_a_certificate_whose_key_is_still_to_come(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    clock, files = Clock(), issue(tmp_path)
    certificates = Certificates(partial(serve_with, *files), files, clock)
    first, (_, key) = certificates(), files
    old = key.read_bytes()
    issue(tmp_path)
    new = key.read_bytes()
    key.write_bytes(old)
    for _ in range(3):
        clock.now_s += LOOK_INTERVAL_S
        assert certificates() is first
    assert (
        capfd.readouterr().err.count("cannot load the new certificate; using the previous one") == 1
    )
    key.unlink()
    clock.now_s += LOOK_INTERVAL_S
    assert certificates() is first
    key.write_bytes(new)
    clock.now_s += LOOK_INTERVAL_S
    assert certificates() is not first


def test_what_cannot_be_used_is_refused_at_the_start(tmp_path: Path) -> None:
    certificate, key = files = issue(tmp_path)
    key.write_bytes(certificate.read_bytes())
    with pytest.raises(RefusedError, match=f"{certificate}, {key}: "):
        Certificates(partial(serve_with, *files), files, Clock())
    key.unlink()
    with pytest.raises(RefusedError, match=f"{key}: No such file"):
        Certificates(partial(serve_with, *files), files, Clock())


def test_files_that_were_saved_as_utf_16(tmp_path: Path) -> None:
    files = issue(tmp_path)
    for path in files:
        path.write_text(path.read_text(), encoding="utf-16")
    serve_with(*files)
