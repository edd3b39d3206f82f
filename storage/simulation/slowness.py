"""Devices and links that work, but slowly, for long enough that nodes route around them."""

from __future__ import annotations

import trio

from storage.simulation.activity import Activity
from storage.simulation.faults import SLOW_DEVICE, SLOW_LINK

PAUSE_S_MAX = 4.0
PHASE_S_MAX = 15.0
DELAYS_S = (0.01, 0.06, 0.3)


class Slowness(Activity):
    """Slows down one device, and some links of one machine, at a time."""

    async def disturb(self) -> None:
        """Alternate slow and normal phases until cancelled."""
        cluster, random = self._run.cluster, self._run.random
        faults, links = cluster.faults, cluster.internet.slow_s
        while faults.kinds & {SLOW_DEVICE, SLOW_LINK}:
            await trio.sleep(random.random() * PAUSE_S_MAX)
            if faults.happens(SLOW_DEVICE, 0.7):
                device = cluster.devices[random.randrange(len(cluster.devices))]
                faults.slow_s[device] = self._delay_s()
            if len(cluster.machines) > 1 and faults.happens(SLOW_LINK, 0.7):
                hosts, delay_s = [one.host for one in cluster.machines], self._delay_s()
                far = hosts.pop(random.randrange(len(hosts)))
                for other in hosts[random.randrange(len(hosts)) :]:
                    links[far, other] = links[other, far] = delay_s
            try:
                await trio.sleep(random.random() * PHASE_S_MAX)
            finally:
                faults.slow_s.clear()
                links.clear()

    def _delay_s(self) -> float:
        return DELAYS_S[self._run.random.randrange(len(DELAYS_S))]
