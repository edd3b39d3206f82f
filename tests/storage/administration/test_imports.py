"""A worker keeps answering while it imports something large on first use.

On a busy machine such an import takes seconds. Other nodes drop a connection that is silent for
that long, and `atoll encryption rotate` would cause that on all nodes at once.
"""

import sys
import threading
from importlib.abc import MetaPathFinder
from types import SimpleNamespace

import pytest

from atoll.world import real_world
from storage.administration import calls
from storage.fleet import remote_replacement
from storage.processes import doors


class ImportStartedError(Exception):
    """Its argument is the importing thread."""


def intercept(monkeypatch, module):
    class Finder(MetaPathFinder):
        def find_spec(self, name, *_):
            if name == module:
                raise ImportStartedError(threading.current_thread())

    monkeypatch.delitem(sys.modules, module, raising=False)
    monkeypatch.setattr(sys, "meta_path", [Finder(), *sys.meta_path])


async def test_an_operation_is_imported_outside_the_event_loop(monkeypatch):
    intercept(monkeypatch, "storage.administration.rotation")
    node = SimpleNamespace(identity=SimpleNamespace(address=""))
    with pytest.raises(ImportStartedError) as caught:
        await calls.call(SimpleNamespace(world=real_world(), node=node), "", "keys")
    assert caught.value.args[0] is not threading.current_thread()


async def test_a_replacement_is_imported_outside_the_event_loop(monkeypatch):
    intercept(monkeypatch, "storage.fleet.devices")
    with pytest.raises(ImportStartedError) as caught:
        await remote_replacement._start_here(SimpleNamespace(world=real_world()), 0, True)
    assert caught.value.args[0] is not threading.current_thread()


async def test_the_volume_api_is_imported_outside_the_event_loop(monkeypatch):
    intercept(monkeypatch, "storage.volume.remote.app")
    with pytest.raises(ImportStartedError) as caught:
        await doors._volume_api(real_world(), None)({}, None, None)
    assert caught.value.args[0] is not threading.current_thread()
