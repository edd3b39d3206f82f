"""Handles agents' messages on the bus, and detects failed hosts from their heartbeats.

A host has failed when its agent is silent and another host cannot reach its kernel. Silence alone
is not enough: a killed agent's routers keep forwarding, so failover would duplicate them.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import trio

from atoll.agent import liveness
from atoll.bus import Body, Message
from atoll.failures import Failure, UnavailableError
from atoll.fairness.limiter import urgently
from atoll.log import get_logger
from atoll.sql.transaction import SYSTEM
from net.facade import Net
from net.service.hosts import agents, delivery, scheduling
from net.service.metadata import forward_request

_PROBE = {"probe": {"network": "", "port": "", "address": ""}}
"""A probe of no port, which agents of all versions accept."""

log = get_logger()


async def answer(net: Net, message: Message) -> Body | None:
    """Handle an agent's message: a metadata request, a heartbeat, a report, or a sync request."""
    body = message.body
    host = str(body["host"])
    net.last_heard_s[host] = trio.current_time()
    if "metadata" in body:
        return await forward_request(net, body["metadata"])
    with urgently():
        return await _answer_host(net, host, body)


async def _answer_host(net: Net, host: str, body: Body) -> Body | None:
    if "beat" in body:
        if unreachable := body["beat"]["unreachable"]:
            await _suspect(net, unreachable, host)
        return None
    if "report" in body:
        await net.write(SYSTEM, agents.handle_report, host, body["report"])
        return None
    watch = await net.write(SYSTEM, agents.register, host, body.get("about") or {})
    known = int(body["wanted"]["epoch"]), int(body["wanted"]["revision"])
    features = body.get("features") or ()
    apis = await net.read(SYSTEM, net.cloud_access.direct) if net.cloud_access else ()
    return {
        **await net.read(SYSTEM, delivery.changes_since, net.cloud, host, *known, features),
        "watch": watch,
        "upstreams": net.cloud_access.upstreams(host) if net.cloud_access else None,
        "apis": [[str(address), port] for address, port in apis],
    }


async def _suspect(net: Net, addresses: Sequence[str], witness: str) -> None:
    now_s = trio.current_time()
    for name, host in (await net.read(SYSTEM, scheduling.all_hosts)).items():
        is_suspect = host["address"] in addresses and not host["is_failed"]
        if is_suspect and now_s - net.last_heard_s.setdefault(name, now_s) >= liveness.FAILOVER_S:
            if net.database.is_shared and await _responds(net, name):
                continue  # other control processes have received its heartbeats
            log.warning(
                "host failed; moving its routers to other hosts", host=name, witness=witness
            )
            await net.write(SYSTEM, agents.fail, name)


async def _responds(net: Net, host: str) -> bool:
    """Return whether a host's agent responds to a probe, even if with an error."""
    with suppress(Failure):
        try:
            await net.bus.call(f"net.{host}", _PROBE, deadline_s=liveness.HEARTBEAT_S)
        except UnavailableError:  # it timed out, or the bus refused it
            return False
    net.last_heard_s[host] = trio.current_time()
    return True
