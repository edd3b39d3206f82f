"""A row of the comparison: who sends what, and the outcome at MinIO."""

import json
import shlex
from collections.abc import Callable
from typing import Any, NamedTuple

import jmespath
from botocore.exceptions import ClientError

from tests.minio_comparison.callers import Caller

OK = "ok"
FAILS = "fails"
"""The outcome of an `mc` command whose exit code is not 0."""


class Answer(NamedTuple):
    """What is compared: `OK`, `FAILS` or an error's code, and the selected part of the result."""

    outcome: str
    value: Any = None


class Step(NamedTuple):
    """Something to send. `send` returns the answer, and the details for a failure's report."""

    title: str
    send: Callable[[Caller], tuple[Answer, str]]


class Row(NamedTuple):
    """A step that both servers get.

    Attributes:
        caller: see `Caller`.
        outcome: MinIO's, so that a row cannot pass because its setup has failed on both sides.
        difference: why Atoll answers differently. The test fails if it no longer does.
    """

    caller: str
    step: Step
    outcome: str = OK
    difference: str = ""


def mc(line: str, select: str = "", **files: Any) -> Step:
    """Run `mc --json`, in which the server's alias is "m".

    Args:
        select: a JMESPath expression over the list of the printed documents.
        files: written first; anything but bytes is written as JSON.
    """

    def send(caller):
        for name, content in files.items():
            data = content if isinstance(content, bytes) else json.dumps(content).encode()
            (caller.folder / name).write_bytes(data)
        result = caller.mc("--json", *shlex.split(line))
        details = result.stdout + result.stderr
        if result.returncode:
            return Answer(FAILS), details
        return Answer(OK, select and jmespath.search(select, _documents(result.stdout))), details

    return Step(f"mc {line}", send)


def sdk(operation: str, select: str = "", **parameters: Any) -> Step:
    """Call boto3's S3 client; `select` is a JMESPath expression over the result."""

    def call(caller):
        result = getattr(caller.s3, operation)(**parameters)
        if "Body" in result:
            result["Body"] = result["Body"].read()
        return select and jmespath.search(select, result)

    return program(call)._replace(title=f"{operation} {parameters}"[:200])


def program(function: Callable[..., Any], *arguments: Any) -> Step:
    """Call a function with the caller and the arguments, and compare what it returns."""

    def send(caller):
        try:
            return Answer(OK, function(caller, *arguments)), ""
        except ClientError as error:
            return Answer(error.response["Error"]["Code"]), str(error)

    return Step(f"{function.__name__}{arguments}"[:200], send)


def policy(*statements: dict[str, Any]) -> dict[str, Any]:
    return {"Version": "2012-10-17", "Statement": list(statements)}


def allow(actions: str, *resources: str, **more: Any) -> dict[str, Any]:
    """Return a statement for actions that are separated by spaces, on buckets or objects."""
    arns = {"Resource": [f"arn:aws:s3:::{name}" for name in resources]} if resources else {}
    return {"Effect": "Allow", "Action": actions.split(), **arns, **more}


def _documents(text: str) -> list[Any]:
    """Return the JSON documents in a text; `mc` prints some on several lines."""
    documents, decoder = [], json.JSONDecoder()
    while text := text.lstrip():
        document, end = decoder.raw_decode(text)
        documents.append(document)
        text = text[end:]
    return documents
