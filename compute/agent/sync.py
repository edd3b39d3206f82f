"""The agent's copy of the desired state, updated by each report to the control process."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from atoll.agent.epoch import Epoch
from atoll.agent.liveness import CALL_DEADLINE_S
from atoll.bus import Body, Bus
from atoll.failures import Failure
from atoll.log import get_logger
from atoll.world import Disk as Files
from compute.protocol.desired_state import CONTROL, Guest, parse
from compute.protocol.reports import Report, dump

log = get_logger()


@dataclass(frozen=True, slots=True)
class DesiredGuest:
    """The desired state of one guest.

    Attributes:
        guest: None if the guest is to be deleted.
        revision: the revision of the document that contained it.
        since: when that document arrived, on trio's clock.
    """

    guest: Guest | None
    revision: int
    since: float


class DesiredState:
    """The desired state of one host, as last received.

    Attributes:
        epoch: the highest epoch that control has sent; an older one is refused.
        revision: the revision up to which the state is complete.
        guests: by guest id. A guest without an entry is left alone.
    """

    def __init__(
        self,
        cloud: str,
        bus: Bus,
        files: Files,
        epoch_file: Path,
        on_sync: Callable[[], None] = lambda: None,
    ) -> None:
        """Load the last accepted epoch.

        Args:
            cloud: documents with another cloud id are refused.
            epoch_file: stores the epoch across restarts.
            on_sync: called after each complete sync.
        """
        self.epoch = Epoch(files, epoch_file)
        self.revision = 0
        self.guests: dict[str, DesiredGuest] = {}
        self._cloud = cloud
        self._bus = bus
        self._on_sync = on_sync
        self._is_connected = True

    async def sync(self, report: Report) -> bool:
        """Send a report and apply the changes in the response.

        Returns:
            Whether the desired state is now up to date.
        """
        try:
            while True:
                body = dump(replace(report, epoch=self.epoch.number, revision=self.revision))
                response = await self._bus.call(CONTROL, body, deadline_s=CALL_DEADLINE_S)
                self._apply(response)
                if not response["more"]:
                    self._is_connected = True
                    self._on_sync()
                    return True
        except (Failure, KeyError, TypeError, ValueError) as error:
            if self._is_connected:
                log.warning("cannot fetch the desired state", reason=str(error))
            self._is_connected = False
            return False

    def _apply(self, response: Body) -> None:
        """Apply a response; raises `ValueError` if it is stale or from another cloud."""
        epoch, until = int(response["epoch"]), int(response["until"])
        documents = [parse(body) for body in response["documents"]]
        if any(one.cloud != self._cloud or one.epoch != epoch for one in documents):
            raise ValueError("a document belongs to another cloud or epoch")
        if self.epoch.accept(epoch):  # control was restored, and may have forgotten some guests
            self.guests = {}
        now = trio.current_time()
        for document in documents:
            self.guests[document.id] = DesiredGuest(document.guest, document.revision, now)
        self.revision = until
