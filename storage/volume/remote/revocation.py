"""Ends the attachments that were created with tokens which are now revoked.

Only a token's stored document proves that it is revoked. A store that cannot answer, or a document
that is missing or damaged, must never end an attachment.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from atoll.log import get_logger
from atoll.ticking import rest
from storage.volume.catalog.register import Attachment
from storage.volume.errors import DamagedError
from storage.volume.failures import retried_later
from storage.volume.remote.protocol import TokenError
from storage.volume.remote.tokens import Tokens
from storage.volume.volumes import Volumes
from storage.volume.waiting import gather

POLL_S: Final = 10.0
RESCAN_S: Final = 600.0
"""Finds attachments whose request overlapped a revocation, and crashed before it could respond."""
VOLUMES_AT_ONCE: Final = 128
"""Each volume of a dead node waits for its lease to expire, so many must wait together."""

log = get_logger()


class Revocations:
    """Methods raise as those of `Volumes`. On cancel: some attachments may have ended."""

    def __init__(self, volumes: Volumes) -> None:
        self._volumes = volumes
        self._tokens = Tokens(volumes.world, volumes.cluster.registers)
        self._scanned_tokens: dict[str, str] = {}
        self._rescan_at_s = 0.0
        self._pending_keys: set[str] = set()

    async def run(self) -> None:
        """Complete revocations whose command failed or ran on an older node, until cancelled."""
        while True:
            with retried_later("revoked tokens"):
                await self.run_once()
            await rest(POLL_S)

    async def run_once(self) -> None:
        """Check all volumes if a token has changed, and otherwise those whose check failed."""

        async def check(key: str) -> None:
            with retried_later(key):
                await self._enforce(key)
                self._pending_keys.discard(key)

        tokens, now_s = await self._tokens.documents.etags(), trio.current_time()
        if tokens and (tokens != self._scanned_tokens or now_s >= self._rescan_at_s):
            self._pending_keys.update(await self._volumes.catalog.registers.names())
            self._scanned_tokens, self._rescan_at_s = tokens, now_s + RESCAN_S
        await gather(check, sorted(self._pending_keys), VOLUMES_AT_ONCE)

    async def enforce_in(self, pool: str) -> None:
        """End the attachments of revoked tokens in a pool, and fence their clients."""
        keys = await self._volumes.catalog.registers.names(f"{pool}/")
        await gather(self._enforce, keys, VOLUMES_AT_ONCE)

    async def attach(
        self, key: str, creator: str, attach: Callable[[], Awaitable[Attachment]]
    ) -> Attachment:
        """Call `attach` for the token with the id `creator`; raises TokenError if it is revoked."""
        await self._enforce(key)  # or a repeated name could return an attachment that will end
        if not await self._tokens.is_revoked(creator):
            attachment = await attach()
            # An overlapping revocation may have checked the volume before it had the attachment.
            if not await self._tokens.is_revoked(creator):
                return attachment
            await self._enforce(key)
        raise TokenError("the token was revoked during the request")

    async def _is_revoked(self, creator: str) -> bool:
        try:
            return await self._tokens.is_revoked(creator)
        except DamagedError as error:
            log.warning("a token is damaged; its attachments stay", reason=str(error))
            return False

    async def _enforce(self, key: str) -> None:
        if register := await self._volumes.catalog.registers.get(key):
            revoked = {
                attachment.token: attachment.name
                for attachment in register.attachments
                if attachment.creator and await self._is_revoked(attachment.creator)
            }
            if revoked:
                await self._volumes.end_attachments(register, list(revoked))
                names = list(revoked.values())
                log.info("attachments of a revoked token ended", volume=key, attachments=names)
