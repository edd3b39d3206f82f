"""Fuzzes the C code of NBD, block reads, the volume log and connections, under ASan and UBSan."""

import os
import subprocess
from pathlib import Path

import pytest
import trustme

from tests.native.test_volume_core import FLAGS, LINKED, SOURCES, VOLUME_SOURCES

pytestmark = [pytest.mark.long, pytest.mark.process]

FACTOR = int(os.environ.get("FUZZ_FACTOR", "1"))


def build(folder, name, sources):
    program, source = folder / name, Path(__file__).with_name(f"{name}.c")
    subprocess.run(
        ["gcc", *FLAGS, f"-I{SOURCES}", source, *sources, *LINKED, "-o", program], check=True
    )
    return program


@pytest.fixture(scope="module")
def fuzzer(tmp_path_factory):
    return build(tmp_path_factory.mktemp("fuzzer"), "volume_fuzz", VOLUME_SOURCES)


@pytest.mark.parametrize(
    ("target", "runs"),
    [("nbd", 1000), ("log", 5000), ("reads", 500), ("requests", 1000), ("responses", 1000)],
)
def test_no_input_breaks_the_core(fuzzer, target, runs):
    fuzz(fuzzer, target, runs)


def test_a_connection_delivers_only_what_was_sent(tmp_path):
    authority, pem = trustme.CA(), tmp_path / "node.pem"
    own = authority.issue_cert("node").private_key_and_cert_chain_pem
    pem.write_bytes(own.bytes() + authority.cert_pem.bytes())
    sources = sorted(SOURCES.glob("connection/*.c"))
    fuzz(build(tmp_path, "connection_fuzz", sources), pem, 500)


def fuzz(fuzzer, target, runs):
    command = [fuzzer, target, str(runs * FACTOR)]
    done = subprocess.run(
        command, cwd=fuzzer.parent, capture_output=True, text=True, timeout=600 * FACTOR
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert int(done.stdout) > 20 * runs, "the fuzzer must get past the first checks"
