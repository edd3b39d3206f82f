"""What is counted is the operator's choice, and plug-ins add to it."""

from collections.abc import Sequence
from importlib.metadata import EntryPoint

import pytest

from atoll.errors import RefusedError
from atoll.usage import Usage
from atoll.web import ServiceContext
from metering import sources
from metering.sources import BUILT_IN, Meter, Source, find_sources

SERVICES = {"compute": object()}


async def look(_context: ServiceContext) -> Sequence[Usage]:
    return ()


PLUGGED = Source(meters={"gpus": Meter(unit="gpu")}, look=look)


def test_plug_ins_add_types(monkeypatch: pytest.MonkeyPatch) -> None:
    points = [
        EntryPoint(name, f"{__name__}:{value}", sources.GROUP)
        for name, value in (("gpu", "PLUGGED"), ("broken", "absent"), ("wrong", "look"))
    ]
    monkeypatch.setattr(sources, "entry_points", lambda group: points)
    found = find_sources(("instance", "volume", "gpu"), SERVICES)
    assert found == {"instance": BUILT_IN["instance"], "gpu": PLUGGED}, "no volumes run here"
    for name, reason in (("broken", "absent"), ("wrong", "unknown type"), ("gpus", "unknown type")):
        with pytest.raises(RefusedError, match=f"metering.collect: .*{reason}"):
            find_sources((name,), SERVICES)
