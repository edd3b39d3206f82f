"""Workers share a quota: each gives back what it took and did not spend."""

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.cloud.swift_client import SwiftClient, log_in

pytestmark = pytest.mark.slow
ROUNDS, OBJECTS = 4, 3
"""Each object comes over a connection of its own, so that either worker may get it."""


def test_a_quota_is_used_up_whoever_writes(running: RunningCloud) -> None:
    login = log_in(running)
    for number in range(ROUNDS):
        container, statuses = f"/limited-{number}", []
        with SwiftClient(running, login) as owner:
            quota = {"X_Container_Meta_Quota_Count": str(OBJECTS)}
            assert owner.put(container, **quota).status == 201
        for name in range(OBJECTS + 1):
            with SwiftClient(running, login) as client:
                statuses.append(client.put(f"{container}/{name}").status)
        assert statuses == [201] * OBJECTS + [413]
