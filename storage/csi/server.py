"""Serves gRPC on a Unix socket. Its threads only wait for the calls, which run in trio."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Final

import grpc
import trio

from atoll.errors import OperatorError
from atoll.json_types import Json
from atoll.locks import Locks
from atoll.log import get_logger
from storage.csi.errors import EXPECTED, CsiError, code_of
from storage.csi.messages import Message, message_class

CALLS_MAX: Final = 128
GRACE_S: Final = 25.0
"""For the calls in progress. Kubernetes kills a container 30 s after it asks it to stop."""

Method = Callable[[Message], Awaitable[Json | None]]

log = get_logger()


async def serve(
    socket: Path,
    services: Mapping[str, object],
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve the public methods of services, by their gRPC names. On cancel: calls may finish."""
    token, locks = trio.lowlevel.current_trio_token(), Locks()

    def handle(method: Method, request: Message, context: grpc.ServicerContext) -> Json:
        try:
            return trio.from_thread.run(_call, locks, method, request, trio_token=token)
        except CsiError as error:
            context.abort(grpc.StatusCode[error.code], str(error))

    server = grpc.server(ThreadPoolExecutor(CALLS_MAX), maximum_concurrent_rpcs=CALLS_MAX)
    for service_name, service in services.items():
        handlers: dict[str, Any] = {}
        for name, method in inspect.getmembers(service, inspect.iscoroutinefunction):
            if not name.startswith("_"):
                rpc = name.title().replace("_", "")
                handlers[rpc] = grpc.unary_unary_rpc_method_handler(
                    partial(handle, method),
                    message_class(f"{rpc}Request").FromString,
                    partial(_encode, f"{rpc}Response"),
                )
        handler = grpc.method_handlers_generic_handler(service_name, handlers)
        server.add_generic_rpc_handlers([handler])
    socket.parent.mkdir(0o700, parents=True, exist_ok=True)
    try:
        server.add_insecure_port(f"unix:{socket}")
    except RuntimeError as error:
        raise OperatorError(
            f"cannot listen on {socket}; is the path too long, or a file?"
        ) from error
    server.start()
    try:
        task_status.started()
        await trio.sleep_forever()
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(server.stop(GRACE_S).wait, GRACE_S)


def _encode(name: str, fields: Json) -> bytes:
    return bytes(message_class(name)(**fields).SerializeToString())


async def _call(locks: Locks, method: Method, request: Message) -> Json:
    """Run a call to its end, even if its caller gives up: half of a `mkfs` cannot be resumed."""
    subject = getattr(request, "volume_id", "") or getattr(request, "name", "")
    lock = locks[subject] if subject and "_get_" not in method.__name__ else trio.Lock()
    if lock.locked():
        raise CsiError("ABORTED", f"another operation on {subject} is in progress")
    try:
        async with lock:
            return await method(request) or {}
    except Exception as error:
        if isinstance(error, EXPECTED):
            log.warning("CSI call failed", call=method.__name__, of=subject, reason=str(error))
        else:
            log.error("CSI call failed", error, call=method.__name__, of=subject)
        raise CsiError(code_of(error), str(error)) from error
