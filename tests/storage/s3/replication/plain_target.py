"""A destination without versions or tags, like R2, whose ETags may be random, as under SSE-KMS."""

from itertools import count
from urllib.parse import parse_qsl, unquote

from atoll.aws.xml import document
from tests.storage.s3.s3_harness import Answer, md5


class PlainTarget:
    """One bucket, for `serve`.

    Attributes:
        objects: the content and ETag of each key.
        statuses: replace the answers to "HEAD" and "tagging"; 200 ignores that parameter.
        headers: are added to the answers to uploads.
        changes: the method and key of each upload and deletion.
    """

    def __init__(self, memory):
        self.memory = memory
        self.objects, self.statuses, self.headers = {}, {"tagging": 501}, {}
        self.has_md5s, self.changes = True, []
        self._parts, self._numbers = {}, count()

    def put(self, key, data):
        seed = data if self.has_md5s else b"%d" % next(self._numbers)
        self.objects[key] = data, md5(seed).hexdigest()
        return self.objects[key][1]

    async def send(self, method, path, query, _headers, pieces):
        key, body = unquote(path).removeprefix("/copies").removeprefix("/"), b"".join(pieces)
        params = dict(parse_qsl(query, keep_blank_values=True))
        status = self.statuses.get("tagging" if "tagging" in params else method, 200)
        if status != 200:
            return Answer(status)
        if not key:
            return self._list() if "list-type" in params else Answer(501)
        if "uploads" in params or "uploadId" in params:
            return self._upload(key, params, body)
        if method in ("PUT", "DELETE"):
            self.changes.append((method, key))
        if method == "PUT":
            return Answer(200, {"etag": f'"{self.put(key, body)}"', **self.headers})
        if method == "DELETE":
            self.objects.pop(key, None)
            return Answer(204)
        if key not in self.objects:
            return Answer(404, {}, document("Error", [("Code", "NoSuchKey")]))
        data, etag = self.objects[key]
        encryption = {} if self.has_md5s else {"x-amz-server-side-encryption": "aws:kms"}
        return Answer(200, {"etag": f'"{etag}"', **encryption}, data)

    def _upload(self, key, params, body):
        if "uploads" in params:
            self._parts[key] = []
            return Answer(200, {}, document("InitiateMultipartUploadResult", [("UploadId", "1")]))
        if "partNumber" in params:
            self._parts[key].append(body)
            return Answer(200, {"etag": f'"part-{next(self._numbers)}"'})
        self.changes.append(("PUT", key))
        etag = self.put(key, b"".join(self._parts.pop(key)))
        return Answer(200, {}, document("CompleteMultipartUploadResult", [("ETag", f'"{etag}"')]))

    def _list(self):
        time = "LastModified", "2020-01-01T00:00:00.000Z"
        entries = [
            ("Contents", (("Key", key), time, ("Size", len(data)), ("ETag", f'"{etag}"')))
            for key, (data, etag) in sorted(self.objects.items())
        ]
        return Answer(200, {}, document("ListBucketResult", [("IsTruncated", "false"), *entries]))
