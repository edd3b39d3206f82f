"""The S3 API with one worker and one device; every request is signed with Signature Version 4.

GETs are compared with nginx, PUTs with the same PUTs through the Swift API, and signed streaming
with an unsigned payload. The other rows give the CPU cost of further operations.
"""

from __future__ import annotations

import hashlib
import itertools
import time
from base64 import b64encode
from collections.abc import Iterable, Mapping
from pathlib import Path
from urllib.parse import quote

from benchmarks.cloud import Cloud
from benchmarks.load import KIB, MIB, Load, Server, body_of, nginx, program
from benchmarks.plan import FULL, QUICK, Plan
from benchmarks.report import Row, compare, comparison, ratio_row, row, take_turns, value_row
from benchmarks.s3.wire import converse, exchange
from benchmarks.signing import EMPTY_SHA256, UNSIGNED, packed
from benchmarks.store import scratch_folder
from benchmarks.store.listings import fill, name_of

SMALL_BYTES, LARGE_BYTES = 4 * KIB, 64 * MIB
READ_NAMES, WRITE_NAMES = 1000, 20_000
CONNECTIONS = 32
CHUNK_BYTES = 128 * KIB
"""What AWS's own SDKs for Java send."""
LISTS = 200
DELETES = 5
GET_RATIO_MIN = 0.1
GETS_PER_S_MIN = 12_000
PUT_RATIO_MIN = 2 / 3
STREAMING_RATIO_MIN = 0.6
LISTS_PER_S_MIN = 150
MULTI_DELETE_MS_MAX = 150
YARDSTICK_PER_S = 100_000
"""GETs of nginx on the machine that targets without a reference were set for.

It answered 130,000 without an access log. Where it is slower, these targets are lowered by as much.
"""
BUCKET = "bench-s3"


def run(quick: bool) -> list[Row]:
    """Measure everything.

    Raises:
        NotInstalledError: nginx or wrk is missing.
        NoRoomError: the disk is too full.
        RefusedRequestError: the store, or nginx, answered with an error.
    """
    program("wrk", "wrk")
    program("nginx", "nginx")
    with scratch_folder() as folder:
        cloud = Cloud(folder / "data")
        try:
            return _Measurement(cloud, folder, QUICK if quick else FULL).rows()
        finally:
            cloud.stop()


class _Measurement:
    def __init__(self, cloud: Cloud, folder: Path, plan: Plan) -> None:
        self._cloud = cloud
        self._folder = folder
        self._plan = plan
        self._files = itertools.count()

    def rows(self) -> list[Row]:
        self._start()
        exchange(self._cloud.port, self._signer.head("PUT", f"/{BUCKET}"))
        static = self._folder / "static"
        static.mkdir()
        for number in range(READ_NAMES):
            (static / str(number)).write_bytes(body_of(SMALL_BYTES))
        with nginx(static) as server:
            rows = [*self._reads(server), *self._small_writes()]
            rows += [*self._large_writes(), *self._others()]
            return [*rows, self._multi_delete(server), *self._lists(server)]

    def _start(self) -> None:
        self._cloud.start()
        self._signer = self._cloud.signer()

    def _load(self, heads: Iterable[bytes], size_bytes: int = 0) -> Load:
        file = self._folder / f"heads-{next(self._files)}"
        file.write_bytes(packed(heads))
        duration_s = self._plan.duration_s
        return self._cloud.worker.replay(file, CONNECTIONS, duration_s, size_bytes)

    def _nginx(self, server: Server) -> Load:
        duration_s = self._plan.duration_s
        return server.many("GET", "/", CONNECTIONS, duration_s, names=READ_NAMES)

    def _reads(self, server: Server) -> list[Row]:
        body = bytes(body_of(SMALL_BYTES))
        names = [f"/{BUCKET}/read-{number}" for number in range(READ_NAMES)]
        converse(self._cloud.port, [self._put_head(name, body) + body for name in names])
        heads = [self._signer.head("GET", name) for name in names]
        turns = take_turns(
            self._plan.rounds, lambda: self._load(heads), lambda: self._nginx(server)
        )
        name = f"GET 4 KiB, {CONNECTIONS} connections"
        rates = comparison(turns, lambda load: load.requests_per_s)
        cpu = comparison(turns, lambda load: load.cpu_us)
        is_met = rates.ratio >= GET_RATIO_MIN or rates.value >= GETS_PER_S_MIN
        return [
            row(
                f"{name}, requests/s against nginx",
                rates.value,
                rates.reference,
                ratio=rates.ratio,
                target=f"ratio >= {GET_RATIO_MIN} or {GETS_PER_S_MIN:,}/s",
                ok=is_met,
            ),
            ratio_row("    CPU us of each", cpu),
        ]

    def _put_head(self, path: str, body: bytes) -> bytes:
        sha256 = hashlib.sha256(body).hexdigest()
        return self._signer.head("PUT", path, size_bytes=len(body), sha256=sha256)

    def _small_writes(self) -> list[Row]:
        body = b"x" * SMALL_BYTES
        heads = [self._put_head(f"/{BUCKET}/write-{number}", body) for number in range(WRITE_NAMES)]
        prefixes = (self._cloud.create(f"through-swift-{number}") for number in itertools.count())

        def through_swift() -> Load:
            duration_s = self._plan.duration_s
            return self._cloud.worker.many(
                "PUT", next(prefixes), CONNECTIONS, duration_s, size_bytes=SMALL_BYTES
            )

        turns = take_turns(self._plan.rounds, lambda: self._load(heads, SMALL_BYTES), through_swift)
        name = f"PUT 4 KiB, {CONNECTIONS} connections"
        rates = comparison(turns, lambda load: load.requests_per_s)
        cpu = comparison(turns, lambda load: load.cpu_us)
        return [
            ratio_row(f"{name}, requests/s against Swift API", rates, at_least=PUT_RATIO_MIN),
            ratio_row("    CPU us of each", cpu),
        ]

    def _large_writes(self) -> list[Row]:
        body = bytes(body_of(LARGE_BYTES))
        path = f"/{BUCKET}/large"
        streamed = self._signer.streamed(path, body, CHUNK_BYTES)
        plain = self._signer.head("PUT", path, size_bytes=len(body), sha256=UNSIGNED) + body

        def rate(request: bytes) -> float:
            begin_s = time.monotonic()
            converse(self._cloud.port, [request] * 4)
            return 4 * LARGE_BYTES / 1e6 / (time.monotonic() - begin_s)

        turns = take_turns(self._plan.files, lambda: rate(streamed), lambda: rate(plain))
        return [
            ratio_row(
                "PUT 64 MiB, 1 connection, MB/s: signed chunks against an unsigned payload",
                comparison(turns, float),
                at_least=STREAMING_RATIO_MIN,
            )
        ]

    def _others(self) -> list[Row]:
        paths = [f"/{BUCKET}/read-{number}" for number in range(READ_NAMES)]
        etag = f'"{hashlib.md5(body_of(SMALL_BYTES)).hexdigest()}"'
        kinds: Mapping[str, tuple[str, str, Mapping[str, str]]] = {
            "GET of 1 KiB of it": ("GET", "", {"Range": "bytes=1024-2047"}),
            "GET that is not modified": ("GET", "", {"If-None-Match": etag}),
            "GetObjectAttributes": (
                "GET",
                "?attributes",
                {"X-Amz-Object-Attributes": "ETag,ObjectSize"},
            ),
            "GetObjectTagging": ("GET", "?tagging", {}),
            "PUT of a copy": ("PUT", "-copy", {"X-Amz-Copy-Source": f"{BUCKET}/read-0"}),
            "CreateMultipartUpload": ("POST", "?uploads", {}),
        }
        rows = []
        for name, (method, suffix, headers) in kinds.items():
            heads = [self._signer.head(method, path + suffix, headers=headers) for path in paths]
            load = self._load(heads)
            rows.append(value_row(f"{name}: CPU us of the worker", load.cpu_us))
        heads = [self._signer.head("GET", f"/{BUCKET}?location") for _ in range(2)]
        rows.append(value_row("GetBucketLocation: CPU us", self._load(heads).cpu_us))
        heads = [self._signer.head("GET", "/") for _ in range(2)]
        rows.append(value_row("ListBuckets: CPU us", self._load(heads).cpu_us))
        return rows

    def _multi_delete(self, server: Server) -> Row:
        turns = itertools.count()
        gets = round(MULTI_DELETE_MS_MAX * YARDSTICK_PER_S / 1000)

        def delete_ms() -> float:
            turn = next(turns)
            names = [f"doomed-{turn}-{number}" for number in range(1000)]
            converse(
                self._cloud.port,
                [self._put_head(f"/{BUCKET}/{name}", b"x") + b"x" for name in names],
            )
            keys = "".join(f"<Object><Key>{name}</Key></Object>" for name in names)
            body = f"<Delete><Quiet>true</Quiet>{keys}</Delete>".encode()
            md5 = b64encode(hashlib.md5(body).digest()).decode()
            head = self._signer.head(
                "POST",
                f"/{BUCKET}?delete",
                size_bytes=len(body),
                sha256=hashlib.sha256(body).hexdigest(),
                headers={"Content-MD5": md5},
            )
            begin_s = time.monotonic()
            converse(self._cloud.port, [head + body])
            return 1000 * (time.monotonic() - begin_s)

        compared = compare(
            DELETES, delete_ms, lambda: 1000 * gets / self._nginx(server).requests_per_s
        )
        return row(
            f"multi-delete of 1,000 keys, ms against {gets:,} GETs of nginx",
            compared.value,
            compared.reference,
            ratio=compared.ratio,
            target=f"ratio <= 1 or {MULTI_DELETE_MS_MAX} ms",
            ok=compared.ratio <= 1 or compared.value <= MULTI_DELETE_MS_MAX,
        )

    def _lists(self, server: Server) -> list[Row]:
        rows = self._plan.rows
        exchange(self._cloud.port, self._signer.head("PUT", f"/{BUCKET}-long"))
        self._cloud.stop()
        fill(self._cloud, f"{BUCKET}-long", rows)
        self._start()
        names = [name_of(number * (rows // LISTS), rows) for number in range(LISTS - 1)]
        starts = [quote(name, safe="") for name in names]
        heads = [
            self._signer.head(
                "GET", f"/{BUCKET}-long?list-type=2&start-after={start}", sha256=EMPTY_SHA256
            )
            for start in starts
        ]
        turns = take_turns(
            self._plan.rounds, lambda: self._load(heads), lambda: self._nginx(server)
        )
        rates = comparison(turns, lambda load: load.requests_per_s)
        share = LISTS_PER_S_MIN / YARDSTICK_PER_S
        return [
            row(
                f"ListObjectsV2, pages of 1,000 of {rows:,}, per s against GETs of nginx",
                rates.value,
                rates.reference,
                ratio=rates.ratio,
                target=f"ratio >= {share:.2g} or {LISTS_PER_S_MIN}/s",
                ok=rates.ratio >= share or rates.value >= LISTS_PER_S_MIN,
            ),
            value_row("    CPU us", comparison(turns, lambda load: load.cpu_us).value),
        ]
