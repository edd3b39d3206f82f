"""Follows the page "Run a cluster across three sites", with 20 ms between the sites."""

from functools import partial

import pytest

from benchmarks.wan.network import Network
from tests.pages import HOW_TO, Reader, Shell

pytestmark = [pytest.mark.long, pytest.mark.sandbox(deadline_s=900)]


def test_three_sites(tmp_path):
    network, shells, addresses = Network(3), {}, {}
    for site, (name, host) in enumerate(
        zip(("one", "two", "three"), network.hosts, strict=True), 1
    ):
        variables = {
            "ATOLL_DATA": tmp_path / name,
            "AWS_ENDPOINT_URL": f"http://{host.address}:1",  # credentials.env must replace it
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        shell = shells[name] = Shell(tmp_path / f"{name}.home", **variables)
        shell.run = partial(shell.run, prefix=host.enter)
        addresses[f"10.{site}.0.2"] = host.address
    with network.impaired(range(3), round_trip_s=0.02):
        Reader(HOW_TO / "three-sites.md", shells, addresses).follow()
