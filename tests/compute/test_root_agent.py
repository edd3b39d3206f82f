"""The only process that is root shares nothing with those that are not."""

from pathlib import Path

import pytest

from atoll.config import Config
from atoll.world import real_world
from net import bootstrap


def test_it_is_never_forked_from_the_shared_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr(bootstrap, "check_networking", lambda _data, _world: "")
    (agent,) = bootstrap.prepare(Config(), tmp_path, real_world()).instances
    assert agent.is_fresh
