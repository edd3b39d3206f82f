"""Requests for buckets, documents and plain objects, each with the check of its answer."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Mapping

from storage.simulation.buckets.history import History
from storage.simulation.buckets.model import DOCUMENT, Content, md5
from storage.simulation.buckets.session import (
    DENIED,
    DONE,
    NO_BUCKET,
    NO_KEY,
    NOT_EMPTY,
    Request,
    Result,
    Session,
)
from storage.simulation.cluster import COLD_CLASS
from storage.simulation.machine import S3, SWIFT

POLICY = "policy"
FORBIDDEN_KEY = "forbidden"
"""Every bucket policy denies reading this key, which is never written."""
_ABSENT = (NO_BUCKET, NO_KEY, "NoSuchVersion", "NoSuchBucketPolicy")


class BucketClient(Session):
    """Uses either API at random where both have a request. Methods raise as `send` does."""

    async def create_bucket(self, apis: tuple[int, ...] = (S3, SWIFT)) -> None:
        """Create the bucket unless it exists; through Swift, in any storage policy."""
        api, headers = self.choose(*apis), {}
        if api == SWIFT and self.run.cluster.shape.coded and self.chance(0.7):
            headers["x-storage-policy"] = "coded"
        request = Request("CreateBucket", "PUT", headers=headers, api=api)
        # Swift also answers 409 if the bucket exists in another policy.
        await self.send(request, [(self.bucket.existence, True)], [NOT_EMPTY])

    async def delete_bucket(self) -> None:
        """Delete the bucket and its documents if it is empty."""
        request = Request("DeleteBucket", "DELETE", api=self.choose(S3, S3, SWIFT))
        await self.send(
            request,
            [(self.bucket.existence, None), (self.bucket.documents[POLICY], None)],
            [NOT_EMPTY],
        )

    async def exists(self) -> bool:
        """Return whether the bucket exists. Call it while no request reads or writes the policy."""
        result = await self.send(Request("HeadBucket", "HEAD", api=SWIFT), refusals=_ABSENT)
        exists = result.code == DONE
        possible = self.bucket.existence.possible(result.started)
        self.expect((exists or None) in possible, f"HeadBucket got {result.code}")
        if not exists:
            self._confirm_deletion(result.started)
        return exists

    def _confirm_deletion(self, asked: int) -> None:
        """Record that a DeleteBucket has taken effect, so it cannot excuse a successor's loss.

        If there are several, any one of them may still delete the successor.
        """
        writes = self.bucket.existence.candidates(asked)
        deletion, *others = [write for write in writes if write.value is None]
        for write in () if others else self.bucket.documents[POLICY].writes:
            if write.value is None and write.started == deletion.started:
                write.acknowledged = min(write.acknowledged, self.now())

    async def configure(self, kind: str, document: str, *, is_verbatim: bool = False) -> None:
        """Store a document; `is_verbatim` if the store keeps its bytes as they are."""
        data = document.encode()
        headers = {"content-md5": b64encode(bytes.fromhex(md5(data))).decode()}
        request = Request(f"PutBucket{kind.title()}", "PUT", query=kind, headers=headers, body=data)
        content = Content.plain(kind, data, DOCUMENT)
        await self.send(request, [(self.bucket.documents[kind], content)] if is_verbatim else [])

    async def put_policy(self) -> None:
        """Store a bucket policy that differs from all earlier ones."""
        statement = {
            "Sid": self.new_key(),
            "Effect": "Deny",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": f"arn:aws:s3:::{self.bucket.name}/{FORBIDDEN_KEY}",
        }
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        await self.configure(POLICY, policy, is_verbatim=True)

    async def delete_policy(self) -> None:
        """Delete the bucket policy."""
        request = Request("DeleteBucketPolicy", "DELETE", query=POLICY)
        await self.send(request, [(self.bucket.documents[POLICY], None)])

    async def check_policy(self) -> None:
        """Read the bucket policy, and check that it is enforced."""
        history = self.bucket.documents[POLICY]
        request = Request("GetBucketPolicy", "GET", query=POLICY)
        self._check_read(POLICY, history, await self.send(request, refusals=_ABSENT))
        request = Request("GetObject", "GET", FORBIDDEN_KEY, api=self.choose(S3, SWIFT))
        result = await self.send(request, refusals=(DENIED, *_ABSENT))
        possible = history.possible(result.started)
        is_right = any(possible) if result.code == DENIED else None in possible
        self.expect(is_right, f"a read got {result.code}, but the policy is one of {possible}")

    def draw_headers(self) -> dict[str, str]:
        """Return S3's headers for a random encryption and storage class."""
        headers = {}
        if self.chance(0.4):
            headers["x-amz-server-side-encryption"] = "AES256"
        if self.run.cluster.shape.has_tiers and self.chance(0.3):
            headers["x-amz-storage-class"] = COLD_CLASS
        return headers

    async def put(
        self, key: str, headers: Mapping[str, str], delay_s: float = 0, *, may_vanish: bool = False
    ) -> Content:
        """Store new bytes, which arrive after a delay; through S3 if there are headers."""
        content = Content.plain(key, self.new_data())
        api = S3 if headers else self.choose(S3, SWIFT)
        request = Request(
            "PutObject", "PUT", key, "", headers, content.data, api, body_delay_s=delay_s
        )
        await self.send(request, [(self.bucket.objects[key, ""], content)], may_vanish=may_vanish)
        return content

    async def copy(self, source: str, data: bytes) -> None:
        """Copy an object that certainly has these bytes to a new key."""
        key, path, api = (
            self.new_key("copy"),
            f"/{self.bucket.name}/{source}",
            self.choose(S3, SWIFT),
        )
        headers = (
            {"x-amz-copy-source": path, **self.draw_headers()}
            if api == S3
            else {"x-copy-from": path}
        )
        request = Request("CopyObject", "PUT", key, headers=headers, api=api)
        await self.send(request, [(self.bucket.objects[key, ""], Content.plain(key, data))])

    async def delete(self, key: str, version: str = "") -> None:
        """Delete an object, or one of its versions."""
        history = self.bucket.objects[key, version]
        request = self._for_object("DeleteObject", "DELETE", key, version)
        result = await self.send(request, [(history, None)], _ABSENT)
        if result.code != DONE:
            history.observe(self._check_read(key, history, result), result.started, self.now())

    async def get(self, key: str, version: str = "") -> Content | None:
        """Read an object, or one of its versions."""
        history = self.bucket.objects[key, version]
        request = self._for_object("GetObject", "GET", key, version)
        result = await self.send(request, refusals=_ABSENT)
        content = self._check_read(key, history, result)
        history.observe(content, result.started, self.now())
        return content

    async def check_all(self) -> None:
        """Read everything that was ever written."""
        for key, version in list(self.bucket.objects):
            await self.get(key, version)
        if POLICY in self.bucket.documents:
            await self.check_policy()

    def _for_object(self, operation: str, method: str, key: str, version: str) -> Request:
        if version:
            return Request(operation, method, key, f"versionId={version}")
        return Request(operation, method, key, api=self.choose(S3, SWIFT))

    def _check_read(self, name: str, history: History[Content], result: Result) -> Content | None:
        data = bytes(result.answer.body) if result.code == DONE else None
        possible = history.possible(result.started)
        matches = [content for content in possible if (content and content.data) == data]
        seen = result.code if data is None else Content(data, ())
        self.expect(matches, f"{name} reads as {seen}, but must be one of {possible}")
        return matches[0]
