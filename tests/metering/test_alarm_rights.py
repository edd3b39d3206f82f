"""A trust+ action has the rights of the user who added it, and no others."""

from dataclasses import replace

import pytest

from atoll.failures import ForbiddenError
from atoll.sql.transaction import SYSTEM
from metering.api.alarms import AlarmBody, delegable_rights
from metering.declaration import SERVICE
from metering.service import alarm_actions, alarms
from metering.service.alarm_targets import Targets
from tests.identity.identity_cloud import open_cloud
from tests.metering.ledger_in_memory import Ledger, Machine
from tests.metering.test_alarms import wait_for_queue

TARGETS = Targets(["127.0.0.1"])
FIRST, SECOND = "trust+http://127.0.0.1/first", "trust+http://127.0.0.1/second"
MEMBER, ADMIN = ["ann", "lab", "", ""], ["root", "admin", "", ""]


def fields(delegation, *urls, name="hot"):
    return AlarmBody(name=name, type="event", alarm_actions=list(urls)).attributes(delegation)


def test_editing_an_alarm_does_not_lend_the_editor_s_rights_to_its_actions():
    with Ledger(Machine()).transaction() as tx:
        alarm_id = alarms.create(tx, fields(MEMBER, FIRST), TARGETS)["id"]

        def change(*arguments, **named):
            return alarms.change(tx, alarm_id, fields(*arguments, **named), TARGETS)["delegation"]

        assert change(ADMIN, FIRST, name="renamed") == MEMBER
        with pytest.raises(ForbiddenError, match="Remove them first"):
            change(ADMIN, FIRST, SECOND)
        assert change(MEMBER, FIRST, SECOND) == MEMBER
        assert change(None, FIRST) == MEMBER
        assert change(ADMIN, SECOND) == ADMIN
        assert change(ADMIN) == []


@pytest.mark.slow
async def test_withheld_rights_are_not_delegated(cloud, monkeypatch):
    callers = []
    monkeypatch.setattr("metering.api.alarms.delegable_rights", callers.append)
    await cloud.admin_of("metering").do("POST", "/v2/alarms", {"name": "x", "type": "event"}, 201)
    assert delegable_rights(callers[0])
    for change in ({"is_withheld": True}, {"project_id": ""}):
        assert delegable_rights(replace(callers[0], **change)) is None


@pytest.mark.slow
async def test_a_call_without_rights_does_not_block_its_queue(tmp_path):
    """A signed URL needs rights once `control.public_url` has changed."""
    settings = {"metering.alarm_hosts": ["127.0.0.1"]}
    async with open_cloud(tmp_path, settings, metering=SERVICE) as cloud:
        metering, alarm = cloud.apps["metering"].state, {"project_id": "lab", "delegation": []}
        await metering.write(
            SYSTEM,
            lambda tx: alarm_actions.enqueue(tx.connection, alarm, [FIRST], {"alarm_id": "a"}),
        )
        metering.dispatcher.wake()
        await wait_for_queue(metering, [])


def test_a_call_is_claimed_by_one_control_process():
    with Ledger(Machine()).transaction() as tx:
        alarm = {"project_id": "lab", "delegation": []}
        alarm_actions.enqueue(tx.connection, alarm, [FIRST], {"alarm_id": "a"})
        claims = [alarm_actions._claim(tx.connection, "lab", now_ms) for now_ms in (0, 1, 60_000)]
        assert [len(rows) for rows in claims] == [1, 0, 1]
