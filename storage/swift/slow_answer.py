"""Slow responses: white space keeps the connection open until the report is ready.

As in Swift, the status is always 200 (bulk operations) or 202 (manifests of static large objects).
The report contains the real result.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from atoll.log import get_logger
from storage.model.errors import StoreError
from storage.swift.report import Report, ReportFormat, choose_report_format, response_of
from storage.swift.request import Request
from storage.swift.response import HTML, SwiftError

HEARTBEAT_INTERVAL_S = 10.0
ACCEPTED = 202
_SEPARATOR = b"\r\n\r\n"

log = get_logger(part="swift")


async def answer_slowly(
    request: Request,
    report: Report,
    work: Callable[[Request, Report], Awaitable[None]],
    status: int = 200,
) -> None:
    """Do some work, and answer with its report.

    On cancel: the outcome of the work is unknown.

    Args:
        request: the request to answer.
        report: the report, which the work fills in.
        work: does the work; it raises a SwiftError or StoreError if the whole operation fails.
        status: the status of the response; with 202, the response begins before the work.
    """
    accepted = choose_report_format(request.headers.get(b"accept", b""))
    form = accepted or ReportFormat("text/plain")
    if status == ACCEPTED:
        await _beat(request, form, status)
    is_done = trio.Event()

    async def run() -> None:
        if accepted is None and status != ACCEPTED:
            report.refuse(SwiftError(406).response)
        else:
            await _work(request, report, work)
        is_done.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        while not is_done.is_set():
            with trio.move_on_after(HEARTBEAT_INTERVAL_S):
                await is_done.wait()
            if not is_done.is_set():
                await _beat(request, form, status)
    body = form.write(report)
    if request.is_started:
        await request.send_piece(_SEPARATOR + body, more=False)
        return
    await request.start(200, [HTML if accepted is None else form.header], len(body))
    await request.send_piece(body, more=False)


async def _work(
    request: Request, report: Report, work: Callable[[Request, Report], Awaitable[None]]
) -> None:
    try:
        await work(request, report)
    except (SwiftError, StoreError) as error:
        report.refuse(response_of(error))
    except ConnectionError:
        raise  # the client is gone, so nobody would get the report
    except Exception as error:
        log.error("request failed", error, method=request.method)
        report.refuse(SwiftError(500).response)


async def _beat(request: Request, form: ReportFormat, status: int) -> None:
    if request.is_started:
        await request.send_piece(b" ", more=True)
    else:
        await request.start(status, [form.header], None)
        await request.send_piece(form.opening or b" ", more=True)
