"""Hosts that are cut off, one way and both ways, and one whose clock is an hour off."""

import os
import shutil
from collections.abc import Iterator

import pytest

from tests.cluster.hosts import Host, hosts, start
from tests.cluster.writing import HICCUP_S_MAX, writing

pytestmark = [pytest.mark.slow, pytest.mark.root]

HOUR_S = 3600


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Host]]:
    """Four hosts that serve; the clock of the last one is an hour ahead."""
    if os.geteuid() or shutil.which("nft") is None or shutil.which("ip") is None:
        pytest.skip("may not make networks")
    with hosts(tmp_path_factory.mktemp("hosts") / "data") as made:
        made[-1].set_clock(HOUR_S)
        start(made)
        yield made


@pytest.mark.long
def test_wrong_clock_spoils_nothing(machines: list[Host]) -> None:
    *right, _ = machines
    with writing(right, "clock") as clients:
        clients.go_on()
    clients.check(right[0])


@pytest.mark.long
@pytest.mark.parametrize("hooks", [("input",), ("output",), ("input", "output")])
def test_host_that_is_cut_off_is_missed_by_nobody(
    machines: list[Host], hooks: tuple[str, ...]
) -> None:
    """The host with the wrong clock counts as failed already, so it is the one that is cut off."""
    *others, cut = machines
    with writing(others, "-".join(hooks)) as clients:
        with cut.cut_off(*hooks):
            clients.go_on()
    assert clients.longest_s < HICCUP_S_MAX
    clients.check(others[0])
