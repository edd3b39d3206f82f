"""Sends an object by a multipart upload to a bucket of another store."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

import trio

from atoll.aws.xml import XmlError, document, parse
from atoll.http.client import HttpAnswer
from atoll.log import get_logger
from storage.proxy.multipart.checksums import etag_of_parts
from storage.s3.events.task import TaskFailedError, TaskRefusedError
from storage.s3.replication.parts import Span
from storage.s3.replication.remote import RemoteBucket
from storage.s3.replication.source import Source

ABORT_DEADLINE_S = 10.0
COMPLETION_PAUSES_S = (1.0, 5.0, 15.0, 60.0)
"""Pauses before a completion is requested again."""
_VERSION = "x-amz-version-id"
_STATUSES = {"PreconditionFailed": 412, "NoSuchUpload": 404}
_PASSING = frozenset(("InternalError", "OperationAborted", "ServiceUnavailable", "SlowDown"))
log = get_logger(part="replication")


async def upload(
    remote: RemoteBucket,
    key: str,
    headers: Mapping[str, str],
    source: Source,
    spans: Sequence[Span],
) -> HttpAnswer:
    """Send an object in parts. On cancel: the upload is aborted.

    Args:
        remote: the bucket.
        headers: its headers there.
        source: provides its bytes.
        spans: its parts.

    Returns:
        The last answer, with a status from 200 to 299, 404 or 412.

    Raises:
        TaskFailedError: the object may not have arrived.
    """
    answer = await remote.ask("POST", key, {"uploads": ""}, headers)
    if answer.status in (404, 412):
        return answer
    named = {"uploadId": _read(answer, "InitiateMultipartUploadResult", "UploadId")}
    try:
        etags = []
        for number, span in enumerate(spans, 1):
            query = {**named, "partNumber": str(number)}
            digest = await source.digest(span)
            body = source.read(span)
            part = await remote.ask("PUT", key, query, digest, body, span.size_bytes)
            if part.status != 200:
                raise TaskFailedError(f"the upload ended with a {part.status}")
            etags.append(part.headers.get("etag", ""))
        done = await _complete(remote, key, named, etags)
    except BaseException:
        await _abort(remote, key, named)
        raise
    if done.status != 200:
        await _abort(remote, key, named)
    return done


async def _complete(
    remote: RemoteBucket, key: str, named: Mapping[str, str], etags: Sequence[str]
) -> HttpAnswer:
    """Complete the upload.

    That may take the other store minutes, and the connection may break before. Then the request is
    repeated. If the upload does not exist any more, it was completed.
    """
    parts = [
        ("Part", (("PartNumber", number), ("ETag", etag))) for number, etag in enumerate(etags, 1)
    ]
    body = document("CompleteMultipartUpload", parts)
    for pause_s in (*COMPLETION_PAUSES_S, None):
        try:
            done = _told(await remote.ask("POST", key, named, None, body))
            break
        except TaskRefusedError:
            raise
        except TaskFailedError as error:
            if pause_s is None:
                raise
            log.info(
                "retrying the completion of a replicated multipart upload",
                object=key,
                reason=str(error),
            )
            await trio.sleep(pause_s)
    if done.status == 412 or _VERSION in done.headers:
        return done
    with suppress(TaskFailedError):  # a slow answer began before there was a version
        held = await remote.ask("HEAD", key)
        etag = done.headers.get("etag", "").strip('"') or _etag(etags)
        if etag and held.headers.get("etag", "").strip('"') == etag:
            return held
    return done


def _told(answer: HttpAnswer) -> HttpAnswer:
    """Return the answer to a completion, with the status and ETag from its document.

    S3 may report an error after status 200 ("CompleteMultipartUpload", Amazon S3 API Reference).

    Raises:
        TaskRefusedError: the other store refuses the object.
        TaskFailedError: it may accept the object the next time.
    """
    if answer.status != 200:
        return answer
    try:
        code = parse(answer.body.lstrip(), "Error").value("Code") or ""
    except XmlError:
        etag = _read(answer, "CompleteMultipartUploadResult", "ETag")
        return answer._replace(headers={**answer.headers, "etag": etag})
    if code in _STATUSES:
        return answer._replace(status=_STATUSES[code])
    failure = TaskFailedError if code in _PASSING else TaskRefusedError
    raise failure(f"the upload was not completed: {_shown(answer)}")


def _read(answer: HttpAnswer, root: str, name: str) -> str:
    """Return the text of an element in an answer.

    Raises:
        TaskRefusedError: the answer has another format.
    """
    try:
        found = parse(answer.body.lstrip(), root).value(name)
    except XmlError:
        found = None
    if not found:
        raise TaskRefusedError(f"the answer is no {root}: {_shown(answer)}")
    return found.strip()


def _shown(answer: HttpAnswer) -> str:
    return answer.body[:500].decode("utf-8", "replace")


def _etag(etags: Sequence[str]) -> str:
    """Return the entity tag of the multipart object; none if the parts' tags are not MD5s."""
    try:
        return etag_of_parts([etag.strip('"') for etag in etags])
    except ValueError:
        return ""


async def _abort(remote: RemoteBucket, key: str, named: Mapping[str, str]) -> None:
    """Abort an upload. If that fails, the other store's lifecycle rules must clean up."""
    deadline = trio.current_time() + ABORT_DEADLINE_S
    with trio.CancelScope(shield=True, deadline=deadline), suppress(TaskFailedError):
        await remote.ask("DELETE", key, named)
