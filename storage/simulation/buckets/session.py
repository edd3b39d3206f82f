"""Sends requests for a bucket to random workers, retries them as SDKs do, and records outcomes."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Any, NamedTuple, TypeVar

import trio

from storage.proxy.engine import BytesBody
from storage.simulation.activity import RunContext
from storage.simulation.buckets.history import History, Write
from storage.simulation.buckets.model import Bucket
from storage.simulation.checker import payload_bytes
from storage.simulation.doors.exchange import Answer, Door
from storage.simulation.doors.users import RESELLER
from storage.simulation.inspection import expect
from storage.simulation.machine import S3, SWIFT, Worker
from storage.simulation.process import OperationCutError

DONE, UNKNOWN, NOT_SENT = "done", "unknown", "not sent"
NO_BUCKET, NO_KEY, OVER_QUOTA = "NoSuchBucket", "NoSuchKey", "QuotaExceeded"
NOT_EMPTY, DENIED = "BucketNotEmpty", "AccessDenied"
ATTEMPTS_MAX = 4
QUIET_ATTEMPTS_MAX = 30
RETRY_S_MAX = 1.0
SIZES_BYTES = (20, 500, 1100, 3000)
"""Two that are stored inline, and two in packs or as fragments."""
_SWIFT_CODES = {403: DENIED, 404: NO_BUCKET, 409: NOT_EMPTY, 413: OVER_QUOTA}
_RETRIED = ("InternalError", "InsufficientStorage", "OperationAborted", "ServiceUnavailable")

T = TypeVar("T")


class GaveUpError(Exception):
    """A request failed in a way that is allowed, so the requests that depend on it are left out."""


@dataclass(frozen=True, slots=True)
class Request:
    """A request for a bucket, or for one of its keys.

    Attributes:
        operation: its name in the trace and the report.
        is_for_account: whether a reseller sends it for the bucket's account instead.
        body_delay_s: how long the server has to wait for the body.
    """

    operation: str
    method: str
    key: str = ""
    query: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    api: int = S3
    is_for_account: bool = False
    body_delay_s: float = 0.0


class _SlowBody:
    def __init__(self, data: bytes, delay_s: float) -> None:
        self._body = BytesBody(data)
        self._arrival = trio.current_time() + delay_s

    async def receive(self) -> bytes:
        await trio.sleep_until(self._arrival)
        return await self._body.receive()


class Result(NamedTuple):
    """The answer to the last attempt at a request.

    Attributes:
        code: `DONE`, or S3's name of the error.
        started: when that attempt began.
        was_repeated: whether an earlier attempt has an unknown outcome.
    """

    code: str
    answer: Answer
    started: int
    was_repeated: bool

    def values(self, element: str) -> list[str]:
        """Return the texts of the XML elements with a name."""
        return re.findall(f"<{element}>([^<]*)<", self.answer.body.decode())


class Session:
    """The requests of any number of concurrent clients for one bucket."""

    def __init__(self, run: RunContext, bucket: Bucket) -> None:
        self.run = run
        self.bucket = bucket
        self.now = run.checker.moment

    def chance(self, share: float) -> bool:
        """Return true in a share of the calls."""
        return self.run.random.random() < share

    def choose(self, *options: T) -> T:
        """Return a random option."""
        return options[self.run.random.randrange(len(options))]

    async def pause(self, pause_s_max: float) -> None:
        """Wait for a random time."""
        await trio.sleep(self.run.random.random() * pause_s_max)

    def new_key(self, prefix: str = "k") -> str:
        """Return an unused key. Keys ascend, so a listing that is under way meets the new ones."""
        return f"{prefix}{self.now():06}"

    def new_data(self) -> bytes:
        """Return bytes that repeat nothing else in the run."""
        size_bytes = self.choose(*SIZES_BYTES) + self.run.random.randrange(100)
        return payload_bytes(f"{self.new_key()}-{size_bytes}")

    async def send(
        self,
        request: Request,
        changes: Sequence[tuple[History[Any], object]] = (),
        refusals: Collection[str] = (),
        *,
        may_vanish: bool = False,
        since: int = 0,
    ) -> Result:
        """Repeat a request until it has a definite answer. On cancel: its outcome stays unknown.

        Args:
            changes: the values that the request writes.
            refusals: the errors that the caller checks itself.
            may_vanish: see `Write`.
            since: the start of an earlier request whose success this one may report as its own.

        Raises:
            GaveUpError: there was no such answer, or the bucket is missing or full.
            ViolationError: the answer cannot be right.
        """
        since, was_repeated = since or self.now(), False
        is_quiet = self.run.cluster.faults.is_quiet
        for _ in range(
            QUIET_ATTEMPTS_MAX if is_quiet else 1 + self.run.random.randrange(ATTEMPTS_MAX)
        ):
            worker, started = await self._find_worker(), self.now()
            writes = [
                history.start(value, since, may_vanish=may_vanish) for history, value in changes
            ]
            code, answer = await self._attempt(worker, request)
            if code not in (DONE, UNKNOWN, NOT_SENT, *refusals):
                self.expect(
                    self._may_refuse(code, started, writes),
                    f"{request.operation} {request.key} got {code}: {bytes(answer.body)!r}",
                )
            for (history, _value), write in zip(changes, writes, strict=True):
                if code == DONE:
                    write.acknowledged = min(write.acknowledged, self.now())
                elif code != UNKNOWN:
                    history.writes.remove(write)
            self.expect(not self.bucket.exceeds_quota(), "it holds more than its quota")
            if code in (DONE, *refusals):
                return Result(code, answer, started, was_repeated)
            if code not in (UNKNOWN, NOT_SENT):
                raise GaveUpError(code)
            was_repeated |= code == UNKNOWN
            await self.pause(RETRY_S_MAX)
        self.expect(
            not is_quiet,
            f"{request.operation} {request.key} fails without faults: "
            f"{answer.status} {bytes(answer.body[:300])!r}",
        )
        raise GaveUpError(code)

    def expect(self, condition: object, problem: str) -> None:
        """Raise ViolationError unless a condition holds."""
        expect(condition, f"bucket {self.bucket.name}: {problem}")

    def _may_refuse(self, code: str, started: int, writes: Sequence[Write[Any]]) -> bool:
        if code == OVER_QUOTA:
            return self.bucket.may_exceed_quota(started, writes)
        return code == NO_BUCKET and None in self.bucket.existence.possible(started)

    async def _find_worker(self) -> Worker:
        while not (running := [worker for worker in self.run.cluster.workers if worker.node]):
            await self.pause(RETRY_S_MAX)
        return self.choose(*running)

    async def _attempt(self, worker: Worker, request: Request) -> tuple[str, Answer]:
        run, account = self.run, self.bucket.account
        path = "" if request.api == S3 else f"/v1/{account}"
        if request.is_for_account:
            account = RESELLER
        else:
            path += f"/{self.bucket.name}/{request.key}".removesuffix("/")
        headers = {"content-length": str(len(request.body)), **request.headers}

        async def send(door: Door) -> Answer:
            delay_s = request.body_delay_s
            body = _SlowBody(request.body, delay_s) if delay_s else BytesBody(request.body)
            return await door.send(request.method, path, headers, body, request.query, account)

        code, answer, started_s = UNKNOWN, Answer(), trio.current_time()
        hangs_up = run.cluster.faults.happens("client hangs up", 0.05)
        try:
            with trio.move_on_after(run.random.random() * 0.1 if hangs_up else inf):
                answer = await worker.call(send, request.api)
                code = _code_of(request, answer)
        except ConnectionRefusedError:
            code = NOT_SENT
        except OperationCutError:
            code = UNKNOWN
        finally:
            run.outcomes[f"{request.operation}: {code}"] += 1
            where = f"at node {worker.machine.number} since {started_s:.6f}"
            run.note(path, f"{request.operation} {where}: {answer.status} {code}")
        return code, answer


def _code_of(request: Request, answer: Answer) -> str:
    if answer.status >= 500 or not answer.is_complete:
        return UNKNOWN
    if request.api == SWIFT:
        if answer.status < 300:
            return DONE
        if request.key and answer.status == 409:  # a segment cannot be read
            return UNKNOWN
        return _SWIFT_CODES.get(answer.status, str(answer.status))
    # A slow copy or completion reports its error after a status of 200.
    error = re.search(rb"<Error>.*?<Code>(.*?)<", answer.body)
    if error is None:
        return DONE if answer.status < 300 else str(answer.status)
    code = error[1].decode()
    return UNKNOWN if code in _RETRIED else code
