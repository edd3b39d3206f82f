"""Keeps this machine's roster up to date while identity runs on another machine of the cluster."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import urlsplit

import trio

from atoll.config import ServerSettings
from atoll.control.addresses import address_of_services, uses_own_node
from atoll.control.location import HERE, SERVICE, LocationRecords, read_home, write_home
from atoll.crypto.certificates import trust_in
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.failures import Failure
from atoll.http.client import HttpClient, HttpFailedError
from atoll.log import get_logger
from atoll.object_store import StoreDeclaration
from atoll.registry import STORE, load
from atoll.roles import RoleContext
from atoll.world import wall_s
from identity.api.followers import PATH
from identity.defaults import NAME
from identity.roster.entries import SECRETS_CONTEXT
from identity.roster.file import RosterFile
from identity.roster.folder import IdentityFolder
from identity.service.followers import apply_response, encode_request
from identity.settings import IdentitySettings

INTERVAL_S = 0.5
"""The interval between requests, and so the delay of changes."""
TIMEOUT_S = 10.0
ANSWER_S_MAX = 600.0
"""Limit for receiving an answer. The first one may contain everything, over a slow network."""
ANSWER_SIZE_BYTES_MAX = 256 * 2**20
"""Limit for an answer with everything, enough for about a million users."""
PATIENCE_S = 5.0
"""After this time without an answer, the store is asked where identity runs now."""

log = get_logger(part="identity")


async def main(context: RoleContext) -> None:
    """Follow changes until stopped. While identity cannot be reached, the roster stays as it is.

    Raises:
        RosterError: the roster cannot be written.
    """
    world = context.world
    folder = IdentityFolder(context.data).roster
    world.disk.make_folder(folder)
    roster = RosterFile(folder, is_writer=True)
    declared: StoreDeclaration = load(STORE)
    try:
        async with declared.open(world, context.data, context.config) as store:
            homes = LocationRecords(store.service(SERVICE))
            following = _Follower(context, roster, homes)
            context.status = following.status
            context.ready()
            while not context.stopping.is_set():
                await following.follow()
    finally:
        roster.close()


class _Follower:
    """Asks identity for changes, wherever it runs."""

    def __init__(self, context: RoleContext, roster: RosterFile, homes: LocationRecords) -> None:
        self._context = context
        self._world = context.world
        self._roster = roster
        self._homes = homes
        home = context.config[IdentitySettings].home
        self._home = home or f"{address_of_services(context.config)}/{NAME}"
        self._is_own_node = uses_own_node(context.config)
        self._sealer = Sealer(
            ClusterSecret(context.data, context.world), SECRETS_CONTEXT, context.world.random
        )
        self._reason = ""

    def status(self) -> Mapping[str, object]:
        """Return the progress, for `atoll status`."""
        return {"revision": self._roster.revision(), "trouble": self._reason}

    async def follow(self) -> None:
        """Apply changes until stopped, or until identity has moved."""
        stopping = self._context.stopping
        certificate = self._context.config[ServerSettings].tls_certificate
        client = HttpClient(
            self._world,
            self._home,
            TIMEOUT_S,
            trust_in(certificate if self._is_own_node else None),
            answer_size_bytes_max=ANSWER_SIZE_BYTES_MAX,
            answer_s_max=ANSWER_S_MAX,
        )
        heard_s = self._world.clock.monotonic_s()
        try:
            while not stopping.is_set():
                if await self._ask(client):
                    heard_s = self._world.clock.monotonic_s()
                elif self._world.clock.monotonic_s() - heard_s > PATIENCE_S:
                    # This node forwards by itself, but its certificate may have been renewed.
                    if self._is_own_node or await self._has_moved():
                        return
                    heard_s = self._world.clock.monotonic_s()
                with trio.move_on_after(INTERVAL_S):
                    await stopping.wait()
        finally:
            with trio.CancelScope(shield=True, deadline=trio.current_time() + 1):
                await client.aclose()

    async def _ask(self, client: HttpClient) -> bool:
        """Request and apply changes; return whether identity answered."""
        request = encode_request(self._sealer, self._roster, wall_s(self._world.clock))
        target = urlsplit(self._home).path.rstrip("/") + PATH
        try:
            answer = await client.request("POST", target, (), request)
            if answer.status != 200:
                raise HttpFailedError(f"{self._home} answered {answer.status}")
            await self._world.threads.run(
                apply_response, self._sealer, self._roster, request, answer.body
            )
        except (HttpFailedError, UnsealError) as error:
            if not self._reason:
                log.warning("cannot replicate the roster", home=self._home, reason=str(error))
            self._reason = str(error)
            return False
        self._reason = ""
        return True

    async def _has_moved(self) -> bool:
        """Return whether identity has a new address and store that address."""
        try:
            newest = await self._homes.newest()
        except Failure as failure:
            log.warning("cannot look up identity's location", reason=str(failure))
            return False
        url = "" if newest is None else f"{newest.url}/{NAME}"
        if newest is None or url == self._home:
            return False
        log.info("identity has moved", home=url)
        noted = read_home(self._world.disk, self._context.data)
        if noted is None or noted.url != HERE:  # the node may have become a standby meanwhile
            write_home(self._world.disk, self._context.data, newest)
        self._home = url
        return True
