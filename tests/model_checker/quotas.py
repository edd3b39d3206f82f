"""A client that keeps its bucket close to both quotas, and checks each refusal and the counters."""

import random

from tests.model_checker.client import Client, parse_xml, retry
from tests.model_checker.model import Unavailable, expect

BYTES_MAX, OBJECTS_MAX = 50_000, 3
KEYS = "abcd"
SIZES = (3_000, 20_000, 27_000)


class QuotaClient:
    """Continues in a new bucket after a write of unknown outcome, so that its model stays exact."""

    def __init__(self, client: Client, chance: random.Random) -> None:
        self._client = client
        self._random = chance
        self._bucket = ""
        self._sizes: dict[str, int] = {}

    def operate(self, count: int) -> None:
        """Do some operations, but stop at an outage."""
        try:
            if not self._bucket:
                self._create()
            for _ in range(count):
                write = self._random.choice([self._put, self._upload, self._upload, self._delete])
                write(self._random.choice(KEYS))
        except Unavailable:
            self._bucket = ""

    def verify(self) -> None:
        """Without faults, deleted parts leave the counters and the quota at once."""
        if self._bucket:
            self._check_counters()
        retry(self._create)
        for key in KEYS[:2]:
            self._upload(key, BYTES_MAX)
            self._delete(key)
        self._check_counters()

    def _create(self) -> None:
        self._bucket, self._sizes = f"quota-{self._random.getrandbits(64):x}", {}
        limits = {"bytes": BYTES_MAX, "count": OBJECTS_MAX}
        headers = {f"x-container-meta-quota-{name}": str(limit) for name, limit in limits.items()}
        self._client.swift("PUT", self._bucket, headers=headers)

    def _check_counters(self) -> None:
        headers = self._client.swift("HEAD", self._bucket).headers
        used = int(headers["x-container-bytes-used"]), int(headers["x-container-object-count"])
        expect(f"usage of {self._bucket}", used, (sum(self._sizes.values()), len(self._sizes)))

    def _write(self, method, key, query, body, size_bytes, objects):
        """Return the response to a write, or None if it must be refused, and was."""
        sizes = self._sizes
        fits = sum(sizes.values()) + size_bytes <= BYTES_MAX and len(sizes) + objects <= OBJECTS_MAX
        path = f"{self._bucket}/{key}"
        response = self._client.s3(method, path, query, body=body, statuses=(200, 403))
        code = parse_xml(response).findtext("Code") if response.status != 200 else None
        write = f"{method} {path} {query} of {size_bytes} bytes beside {sizes}"
        expect(write, code, None if fits else "QuotaExceeded")
        return response if fits else None

    def _put(self, key: str) -> None:
        data = self._random.randbytes(self._random.choice(SIZES))
        if self._write("PUT", key, None, data, len(data), 1):
            self._sizes[key] = len(data)

    def _upload(self, key: str, size_bytes: int = 0) -> None:
        if len(self._sizes) == OBJECTS_MAX:
            self._delete(min(self._sizes))  # a slow completion reports its refusal with status 200
        data = self._random.randbytes(size_bytes or self._random.choice(SIZES))
        path = f"{self._bucket}/{key}"
        created = parse_xml(self._client.s3("POST", path, {"uploads": ""}))
        query = {"uploadId": created.findtext("UploadId")}
        part = self._write("PUT", key, query | {"partNumber": "1"}, data, len(data), 0)
        if part is None:
            self._client.s3("DELETE", path, query)
            return
        entry = f"<Part><PartNumber>1</PartNumber><ETag>{part.headers['etag']}</ETag></Part>"
        body = f"<CompleteMultipartUpload>{entry}</CompleteMultipartUpload>"
        self._write("POST", key, query, body.encode(), 0, 1)
        self._sizes[key] = len(data)

    def _delete(self, key: str) -> None:
        self._client.s3("DELETE", f"{self._bucket}/{key}")
        self._sizes.pop(key, None)
