"""Follows the production checklist on three machines, and breaks what it has checked."""

import json
import re
from functools import partial

import pytest
import trustme

from atoll.compiled import build_kind, is_current
from benchmarks.wan.network import Network
from tests.cloud.running_cloud import wait_for
from tests.pages import HOW_TO, PATIENCE_S, Reader, Shell

pytestmark = [pytest.mark.long, pytest.mark.sandbox(deadline_s=900)]
AT_REST = re.compile(r"OK: .*\nrings of epoch \d+\n\n.* 3 of 3 devices up")
SETTINGS = """
[server]
workers = 1
tls_certificate = "{0}"
tls_key = "{0}"
"""


def run(shell, command):
    status, output = shell.run(command)
    assert status == 0, output
    return output


def warnings(shell):
    status, output = shell.run("atoll doctor --production --json")
    checks = {row["check"] for row in json.loads(output) if row["status"] != "ok"}
    assert status == bool(checks)
    return checks


def test_the_checklist(tmp_path):
    shells, authority, join = [], trustme.CA(), "cluster init"
    slow = set() if build_kind(is_current()) == "optimized" else {"build"}
    for number, host in enumerate(Network(3).hosts):
        data, pem = tmp_path / f"node{number}", tmp_path / f"{number}.pem"
        shells.append(shell := Shell(tmp_path / f"{number}.home", ATOLL_DATA=data))
        shell.run = partial(shell.run, prefix=host.enter)
        run(shell, f"atoll {join} --address {host.address} --name {data.name} --no-compute")
        authority.issue_cert(host.address).private_key_and_cert_chain_pem.write_to_path(pem)
        (data / "atoll.toml").write_text(SETTINGS.format(pem))
        if number == 0:
            assert ("This is the slower" in run(shell, "atoll up --detach")) == bool(slow)
            assert "devices on 3 machines" in shell.run("atoll doctor")[1]
            join = "node join " + run(shell, "atoll cluster token").split()[-1]
    one, two, three = shells
    assert "add copies" not in one.run("atoll doctor --production")[1]  # they are being added
    run(two, "atoll up --detach")
    run(three, "atoll up --detach")
    wait_for(lambda: AT_REST.match(run(one, "atoll status")), PATIENCE_S)
    assert warnings(one) - {"health"} == {"ports", "key backup", "metrics"} | slow

    (tmp_path / "passphrase").write_text("correct horse\n")
    words = {"/mnt/usb": "..", "/root/": "../"}
    if slow:  # `make test-long` compiles first, but pytest alone does not
        words |= {"# repeat until": "# fails", "STATUS  CHECK": "STATUS"}
    Reader(HOW_TO / "production.md", {"": one}, words).follow()
    for shell in (two, three):
        assert "key backup" in warnings(shell)
        run(shell, "atoll cluster backup-keys keys --passphrase-file ../passphrase")
    wait_for(lambda: all(warnings(shell) == slow for shell in shells), PATIENCE_S)

    run(three, "atoll down")
    wait_for(lambda: warnings(one) == {"health", "ports"} | slow, PATIENCE_S)
    status, output = three.run("atoll doctor --production")
    assert status
    assert "no cloud is running" in output
