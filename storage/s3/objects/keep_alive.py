"""Slow responses: sends white space to keep the connection alive until the result is there.

S3 does the same for copies and completions. The response begins with status 200, and its document
then contains the result, even if that is an error ("CompleteMultipartUpload", Amazon S3 API
Reference).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from atoll.aws.xml import DECLARATION
from atoll.log import get_logger
from storage.model.errors import StoreError
from storage.s3.errors import S3Error, error_document
from storage.s3.request import Request
from storage.s3.response import XML, Response, of_store_error

PATIENCE_S = 5.0
"""After this time the response begins."""
INTERVAL_S = 5.0
"""Interval between pieces of white space."""

_DECLARATION = DECLARATION.encode("ascii")
log = get_logger(part="s3")


async def answer_slowly(
    request: Request, work: Callable[[], Awaitable[Response]]
) -> Response | None:
    """Answer with the document that `work` returns.

    Args:
        request: the request to answer.
        work: returns the response, or raises the error for the client. It must handle cancellation
            itself.

    Returns:
        The response, or None if it was already sent because the work took long.

    Raises:
        Exception: an error that the work raised early; or the client disconnected, and the work was
            cancelled.
    """
    outcome: list[Response | Exception] = []
    is_done = trio.Event()
    broken: list[Exception] = []

    async def run() -> None:
        try:
            outcome.append(await work())
        except Exception as error:
            outcome.append(error)
        is_done.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        with trio.move_on_after(PATIENCE_S):
            await is_done.wait()
        if not outcome:
            try:
                await _wait(request, is_done)
            except Exception as error:  # raised below, outside of an exception group
                broken.append(error)
                nursery.cancel_scope.cancel()
    if broken:
        raise broken[0]
    result = outcome[0]
    if not request.is_started:
        if isinstance(result, Exception):
            raise result
        return result
    body = result.body if isinstance(result, Response) else _error_body(request, result)
    await request.send_piece(body.removeprefix(_DECLARATION), more=False)
    return None


async def _wait(request: Request, is_done: trio.Event) -> None:
    """Begin the response, and send white space until the result is there."""
    await request.start(200, [XML])
    await request.send_piece(_DECLARATION, more=True)
    while not is_done.is_set():
        await request.send_piece(b" ", more=True)
        with trio.move_on_after(INTERVAL_S):
            await is_done.wait()


def _error_body(request: Request, error: Exception) -> bytes:
    """Return the document for an error.

    Raises:
        Exception: the given error, if it is not the client's fault.
    """
    if isinstance(error, StoreError):
        told = of_store_error(error, request.bucket, request.key)
    elif isinstance(error, S3Error):
        told = error
    else:
        log.error("request failed", error, method=request.method)
        told = S3Error("InternalError")
    resource = request.raw_path.decode("latin-1")
    return error_document(told, resource, request.id, request.ids.host_id)
