"""Each of three hosts is killed, frozen and cut off in turn, and nobody types a command."""

import logging
import os
from contextlib import suppress
from functools import partial
from itertools import groupby

import pytest

from tests.cluster.machines import active_of, three_machines
from tests.cluster.recording_client import PASSWORD, log_in
from tests.cluster.trial import FAULTS, Trial, running_guests
from tests.compute.real_user import until

pytestmark = [pytest.mark.sandbox, pytest.mark.guest, pytest.mark.long]
log = logging.getLogger(__name__)

ROUNDS = os.environ.get("FAULTS", "freeze freeze freeze cut cut cut kill kill kill kill").split()
TOKEN_S_MAX, GUEST_S_MAX = 30, 90
PAUSES_S = {"user": 1.5, "port": 1.0, "volume": 3.0, "server": 20.0}


def test_the_cloud_equals_the_record_after_each_host_has_failed_in_each_way(tmp_path):
    with three_machines(tmp_path) as machines:
        trial, struck, times = Trial(machines), {fault: set() for fault in FAULTS}, []
        client = trial.client
        with trial.watch.running(), client.running(PAUSES_S):
            for fault in ROUNDS:
                active = active_of(machines)
                spared = [one for one in (active, *machines) if one not in struck[fault]]
                host = until(partial(trial.host_of_guest, active))
                # The guest's host comes last, or the guest would flee into each fault.
                victim = min(spared, key=lambda one: one.name == host, default=active)
                struck[fault].add(victim)
                log.info("%s %s; %s is active", fault, victim.name, active.name)
                times.append(trial.strike(victim, fault))
                log.info("token after %.1f s, guest after %.1f s", *times[-1])
                assert (client.contradictions, trial.watch.duplicates) == ([], set())
        log.info("answers: %s", sorted(client.statuses.items()))

        with suppress(AssertionError):  # deletions finish in the background
            until(lambda: not client.differences(machines[0]), 90)
        assert [client.differences(machine) for machine in machines] == [[], [], []]
        assert client.contradictions == []
        users = {name: one.exists for name, one in client.record.items() if one.kind == "user"}
        for exists in (True, False):
            for name in [name for name in users if users[name] is exists][-4:]:
                assert log_in(machines[1], name, PASSWORD).status == (201 if exists else 401)
        succeeded = {request for request, status in client.statuses if 200 <= status < 300}
        assert succeeded == {f"{verb} {kind}" for verb in ("POST", "DELETE") for kind in PAUSES_S}
        assert "FAULTS" in os.environ or all(len(hosts) == 3 for hosts in struck.values())

        written = trial.inside("cat /root/boots").replace("\0", "").split()
        boots = [boot for boot, _ in groupby(written)]
        assert len(boots) == len(set(boots)) == 1 + sum(guest_s > 0 for _, guest_s in times)
        assert trial.watch.duplicates == set()
        assert running_guests()[trial.server_id] == 1
        assert max(token_s for token_s, _ in times) <= TOKEN_S_MAX
        assert max(guest_s for _, guest_s in times) <= GUEST_S_MAX
