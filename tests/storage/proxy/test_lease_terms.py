"""Who may lease keys and unreplicated containers, and who must wait for such leases."""

from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio

from atoll.features import FixedFeatures
from atoll.world import DiskError, real_world
from atoll.world.simulated import simulated_world
from storage.proxy.agreement import lease_notice
from storage.proxy.agreement.lease_notice import TICK_S, LeaseNotice
from storage.proxy.agreement.lease_terms import LeaseTerms
from storage.proxy.agreement.leases import GRANT_S

PATH = Path("/run/leases")


async def has_waited(run_out):
    """Return whether a change waits. If it does, it must outlast a grant that begins just now."""
    started_s = trio.current_time()
    await run_out()
    waited_s = trio.current_time() - started_s
    assert waited_s in (0, pytest.approx(GRANT_S))
    return waited_s > 0


@pytest.mark.parametrize("start_s", [0, TICK_S - 0.001, TICK_S * lease_notice.CELLS - 0.001])
@pytest.mark.parametrize(("age_s", "waits"), [(0, True), (GRANT_S * 0.99, True), (1, False)])
async def test_a_change_waits_while_an_announced_lease_may_last(
    autojump_clock, start_s, age_s, waits
):
    world = simulated_world(0)
    reader, writer = LeaseNotice(world, PATH), LeaseNotice(world, PATH)
    assert not await has_waited(writer.run_out)
    await trio.sleep(start_s)
    assert reader.announce()
    await trio.sleep(age_s)
    assert await has_waited(writer.run_out) == waits


async def test_announcements_share_one_real_file(autojump_clock, tmp_path, monkeypatch):
    monkeypatch.setattr(lease_notice, "TICK_S", 1e12)
    first, second, writer = (LeaseNotice(real_world(), tmp_path / "run" / "a") for _ in range(3))
    assert not await has_waited(writer.run_out)
    assert first.announce()
    assert second.announce()
    assert await has_waited(writer.run_out)


async def test_with_a_failed_disk_nobody_leases_and_changes_wait(autojump_clock):
    failure = Mock(side_effect=DiskError("open", PATH, "input/output error"))
    disk = Mock(open_blocks=failure, read_range=failure)
    notice = LeaseNotice(Mock(clock=simulated_world(0).clock, disk=disk), PATH)
    assert not notice.announce()
    assert await has_waited(notice.run_out)


@pytest.mark.parametrize(
    ("are_local", "waits", "may_lease"),
    [([True, True], False, True), ([True, False], True, True), ([False], True, False)],
)
async def test_only_a_node_with_all_devices_relies_on_its_own_announcements(
    autojump_clock, are_local, waits, may_lease
):
    replicas = {at: SimpleNamespace(is_local=one) for at, one in enumerate(are_local)}
    context = Mock(placement=Mock(is_changing=False), voters=Mock(replicas=replicas))
    terms = LeaseTerms(context, FixedFeatures)
    terms.notice = LeaseNotice(simulated_world(0), PATH)
    assert await has_waited(terms.run_out) == waits
    assert terms.begin() == may_lease
