"""Follows control: takes the documents that say what is wanted, and none that is out of date."""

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
class Wish:
    """What is wanted of one guest.

    Attributes:
        guest: how it should be; None where it is to be gone.
        revision: of the document that said so.
        since: when that arrived, on trio's clock.
    """

    guest: Guest | None
    revision: int
    since: float


class Following:
    """What control wants of one host, as far as we know.

    Attributes:
        epoch: the highest that control has sent; an older one is refused.
        revision: of the last document that we know.
        wishes: by the guest's id. Where control says nothing of a guest, there is none.
    """

    def __init__(
        self,
        cloud: str,
        bus: Bus,
        files: Files,
        memory: Path,
        heard: Callable[[], None] = lambda: None,
    ) -> None:
        """Remember the epoch that was followed last.

        Args:
            cloud: whose documents we take.
            bus: leads to control.
            files: where the epoch is kept.
            memory: the file that keeps it.
            heard: is called whenever we know all that control wants.
        """
        self.epoch = Epoch(files, memory)
        self.revision = 0
        self.wishes: dict[str, Wish] = {}
        self._cloud = cloud
        self._bus = bus
        self._heard = heard
        self._is_heard = True

    async def ask(self, report: Report) -> bool:
        """Tell how the host is, and take what changed of what is wanted.

        Returns:
            Whether we know all that control wants at this moment.
        """
        try:
            while True:
                told = dump(replace(report, epoch=self.epoch.number, revision=self.revision))
                answer = await self._bus.call(CONTROL, told, deadline_s=CALL_DEADLINE_S)
                self._take(answer)
                if not answer["more"]:
                    self._is_heard = True
                    self._heard()
                    return True
        except (Failure, KeyError, TypeError, ValueError) as error:
            if self._is_heard:
                log.warning("cannot ask what is wanted", reason=str(error))
            self._is_heard = False
            return False

    def _take(self, answer: Body) -> None:
        """Apply a response; raises `ValueError` if it is stale or from another cloud."""
        epoch, until = int(answer["epoch"]), int(answer["until"])
        documents = [parse(body) for body in answer["documents"]]
        if any(one.cloud != self._cloud or one.epoch != epoch for one in documents):
            raise ValueError("a document of another cloud or time")
        if self.epoch.accept(epoch):  # control was restored, and may have forgotten some guests
            self.wishes = {}
        now = trio.current_time()
        for document in documents:
            self.wishes[document.id] = Wish(document.guest, document.revision, now)
        self.revision = until
