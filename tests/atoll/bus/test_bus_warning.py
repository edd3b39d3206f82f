"""An agent that starts before the control process warns only if it has to wait long."""

import trio

from atoll.bus.remote import WARN_AFTER_S, HubAddress, _Link
from atoll.world import real_world


async def test_a_missing_bus_is_a_warning_only_after_a_while(autojump_clock, capfd):
    def credential():
        raise ConnectionRefusedError("nobody listens")

    link = _Link(real_world(), HubAddress("bus.sock"), credential, None, None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(link.run)
        await trio.sleep(WARN_AFTER_S - 1)
        assert "warning" not in capfd.readouterr().err
        await trio.sleep(3 * WARN_AFTER_S)
        assert capfd.readouterr().err.count("no connection to the bus") == 1
        nursery.cancel_scope.cancel()
