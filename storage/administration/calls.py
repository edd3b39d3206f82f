"""Runs an operation on any node: on this one directly, and on the others by a call."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final

import trio

from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.registry import load
from atoll.supervisor.answer import Answer, ask
from atoll.together import together
from atoll.world import DiskError
from storage.duties.failures import EXPECTED
from storage.node.report import ask_nodes, roster_of
from storage.node.running import Running
from storage.rpc.connection import Reply
from storage.rpc.errors import CallRefusedError, RpcError
from storage.rpc.server import Handler
from storage.rpc.session import Session

METHOD: Final = "administer"
DEADLINE_S: Final = 60.0
OPERATIONS: Final = {
    "settings": "storage.administration.settings:report_settings",
    "restart": "storage.administration.settings:restart_node",
    "keys": "storage.administration.rotation:report_keys",
    "unwrap": "storage.administration.rotation:unwrap_secret",
    "tables": "storage.administration.survivors:report_tables",
    "scan": "storage.administration.key_scan:scan_page",
}
"""Name → ``async def operation(running, *arguments)``, imported on first use.

Arguments and results are JSON. They contain no secrets, because nodes may not use TLS.
"""


async def node_names(running: Running) -> dict[str, str]:
    """Return the name of each member by its address, in the order of the names."""
    node = running.node
    if not node.identity.address:
        return {"": "local"}
    reports = await ask_nodes(node.identity, node.follower.rings, node.peers, node.features.ask)
    roster = roster_of(reports)
    return {address: roster.name(address) for address in sorted(reports, key=roster.name)}


async def call(running: Running, address: str, operation: str, *arguments: object) -> Any:
    """Return an operation's result; raises OperatorError. On cancel: it may be carried out."""
    if address == running.node.identity.address:
        return json.loads(await _run(running, operation, *arguments))
    try:
        peer = running.node.peers.known[address].peer
        reply = await peer.call(METHOD, (operation, json.dumps(arguments)), DEADLINE_S)
    except CallRefusedError as error:
        raise OperatorError(str(error)) from error
    except (KeyError, RpcError) as error:
        raise OperatorError("it does not respond") from error
    return json.loads(reply.value)


async def call_each(
    running: Running, names: Mapping[str, str], operation: str, *arguments: object
) -> tuple[dict[str, Any], list[str]]:
    """Return the results of nodes by address, and a message for each node that failed."""
    results, failures = {}, []

    async def call_one(address: str) -> None:
        try:
            results[address] = await call(running, address, operation, *arguments)
        except OperatorError as error:
            failures.append(f"node {names[address]}: {error}")

    async with together() as nursery:
        for address in names:
            nursery.start_soon(call_one, address)
    return {address: results[address] for address in names if address in results}, sorted(failures)


async def ask_own(running: Running, question: str, folder: DataFolder | None = None) -> Answer:
    """Return the answer of this node's supervisor, or a folder's; raises OperatorError."""
    try:
        with trio.fail_after(DEADLINE_S):
            socket = (folder or DataFolder(running.data)).socket
            answer = await ask(running.world.network, socket, question)
    except (ConnectionError, trio.TooSlowError) as error:
        raise OperatorError("the supervisor does not respond") from error
    if "refused" in answer:
        raise OperatorError(answer["refused"])
    return answer


def administration_handlers(running: Running) -> dict[str, Handler]:
    """Return the handler for other nodes' calls."""
    return {METHOD: Handler(partial(_handle, running))}


async def _run(running: Running, name: str, *arguments: object) -> str:
    if name not in OPERATIONS:
        raise OperatorError(f"its release lacks the operation {name!r}")
    # On a busy machine, the import would block the worker until other nodes disconnect.
    threads = running.world.threads
    operation: Callable[..., Awaitable[object]] = await threads.run(load, OPERATIONS[name])
    try:
        return json.dumps(await operation(running, *arguments))
    except (*EXPECTED, DiskError) as error:
        raise OperatorError(str(error)) from error


async def _handle(
    running: Running, _session: Session, arguments: tuple[Any, ...], _data: bytes | memoryview
) -> Reply:
    try:
        return Reply(await _run(running, arguments[0], *json.loads(arguments[1])))
    except OperatorError as error:
        raise CallRefusedError(str(error)) from error
