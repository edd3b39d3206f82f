"""An error in a handler fails the run, although its client sees only an outage."""

import pytest

from storage.model.errors import PayloadLostError
from storage.s3.app import S3App
from storage.simulation import run
from storage.simulation.buckets.activity import Buckets
from storage.simulation.buckets.bugs import with_workloads
from storage.simulation.buckets.composites import LargeObjects
from storage.simulation.patches import Patch
from storage.simulation.scenarios import ALONE, suffering
from storage.swift.app import SwiftApp

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("app", [S3App, SwiftApp])
@pytest.mark.parametrize("kind", [KeyError, PayloadLostError])
def test_only_an_unexpected_error_in_a_handler_fails_the_run(app, kind, monkeypatch):
    errors = [kind("once")]

    async def fail_once(real, handler, request):
        if errors:
            raise errors.pop()
        return await real(handler, request)

    monkeypatch.setattr(run, "ACTIVITIES", (Buckets,))
    failing = Patch(app, "_answer", fail_once)
    workload = with_workloads(LargeObjects)
    with ALONE.applied(), suffering().applied(), workload.applied(), failing.applied():
        violation = run.simulate(0, 10).violation
    assert not errors
    if kind is KeyError:
        assert violation.startswith("unexpected KeyError")
        assert f"{__file__}:" in violation
    else:
        assert not violation
