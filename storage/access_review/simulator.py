"""Answers "can this key do this?", and names the deciding statement."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from atoll.aws.sigv4 import ALGORITHM
from atoll.http.asgi import Message, Scope
from atoll.json_text import indent_json
from atoll.world import World
from storage.auth.keys import AccessKey
from storage.proxy.engine import Engine
from storage.s3.access.authorization import Resource
from storage.s3.access.explanation import Cause, Explanation
from storage.s3.access.gate import POLICY, Gate
from storage.s3.access.owner import display_name
from storage.s3.access.publication import parse_document, with_swift_grants
from storage.s3.access.veto import Veto
from storage.s3.configuration import Configurations
from storage.s3.iam.errors import IamError, no_such
from storage.s3.iam.rights import policy_titles
from storage.s3.iam.store import DirectoryStore
from storage.s3.ids import RequestIds
from storage.s3.names import BucketNames, is_addressable
from storage.s3.operations import OPERATIONS
from storage.s3.policy.actions import ALL_ACTIONS
from storage.s3.policy.keys import S3, is_told
from storage.s3.request import Request
from storage.s3.settings import S3Settings
from storage.swift.access.authorization import Caller, Permission
from storage.swift.access.gate import Gate as SwiftGate
from storage.swift.operator.read_only import ReadOnly
from storage.swift.response import SwiftError
from storage.swift.settings import SwiftSettings
from storage.swift.target import Level, Target

Context = Mapping[str, Sequence[str]]
"""Values of condition keys, by lower-case name."""

NAME_BYTES_MAX: Final = 1024
_ACTIONS: Final = {name.lower(): name for name in ALL_ACTIONS}
_SWIFT_LEVELS: Final = {"s3:GetObject": Level.OBJECT, "s3:ListBucket": Level.CONTAINER}
_SIGNED: Final[Context] = {
    "s3:authtype": ("REST-HEADER",),
    "s3:signatureversion": (ALGORITHM.decode(),),
}


class Decision(NamedTuple):
    """Whether a request is allowed, the reason as a sentence, and the deciding statement's JSON."""

    is_allowed: bool
    reason: str
    statement: str = ""


def parse_action(text: str) -> str:
    """Return an action's name in policies; raises IamError if S3 has no such action."""
    action = _ACTIONS.get("s3:" + text.lower().removeprefix("s3:"))
    if action is None:
        message = f"{text[:64]!r} is not an action of S3, such as s3:GetObject or s3:ListBucket."
        raise IamError("InvalidInput", message)
    return action


def parse_context(entries: Iterable[str]) -> Context:
    """Parse entries of the form KEY=VALUE; raises IamError for an unknown key."""
    context: dict[str, list[str]] = {}
    for entry in entries:
        name, equals, value = entry.partition("=")
        if not equals or not is_told(name.strip().lower(), frozenset((S3,))):
            message = f"{entry[:64]!r} is not a condition key with a value, such as"
            raise IamError("InvalidInput", f"{message} aws:SourceIp=192.0.2.7.")
        context.setdefault(name.strip().lower(), []).append(value.strip())
    return context


class Simulator:
    """Presents imagined requests to the authorizers. It changes no object.

    Attributes:
        gate: S3's authorizer.
    """

    def __init__(self, engine: Engine, s3: S3Settings, swift: SwiftSettings, world: World) -> None:
        self.engine = engine
        self.settings = s3
        self._configurations = Configurations(engine)
        read_only = ReadOnly(swift) if ReadOnly.is_set(swift) else None
        self.gate = Gate(engine, self._configurations, s3, world, read_only)
        self._swift = SwiftGate(engine, swift, Veto(self._configurations, s3), world.clock)
        self._ids = RequestIds(world)

    async def find_resource(self, key: AccessKey | None, action: str, path: str) -> Resource:
        """Return what `bucket/name` means to a key. In a listing, the name is the prefix.

        Raises:
            IamError: the bucket does not exist, or the action needs another kind of resource.
        """
        bucket, slash, name = (
            path.removeprefix("s3://").removeprefix("arn:aws:s3:::").partition("/")
        )
        level, is_listing = ALL_ACTIONS[action], action.startswith("s3:ListBucket")
        named = "object" if name and not is_listing else "bucket" if bucket else "service"
        if named != level:
            form = {"service": "no resource", "bucket": "a bucket", "object": "BUCKET/OBJECT"}
            raise IamError("InvalidInput", f"{action} takes {form[level]}.")
        if len(name.encode(errors="replace")) > NAME_BYTES_MAX:
            raise IamError("InvalidInput", f"An object's name has at most {NAME_BYTES_MAX} bytes.")
        if level == "service" or action == "s3:CreateBucket":
            return Resource(None, bucket)
        identity, names = None if key is None else key.identity, BucketNames(self.engine)
        container = await names.find(bucket, identity) if is_addressable(bucket) else None
        if container is None:
            raise no_such("bucket", bucket[:255])
        return (
            Resource(container, bucket, prefix=name if slash else None)
            if is_listing
            else Resource(container, bucket, self.settings.stored_key(name))
        )

    async def decide(
        self, key: AccessKey | None, action: str, resource: Resource, scope: Scope, context: Context
    ) -> Decision:
        """Decide a request. An anonymous one, without a key, is tried in Swift too.

        Args:
            scope: the request's `scheme` and, if known, its `client` and `headers`.
        """
        scope = {"headers": [], **scope, "method": "GET", "raw_path": b"/", "query_string": b""}
        request = Request(scope, _receive, _send, self._ids)
        operations = (one for one in OPERATIONS if action in (one.action, f"s3:{one.name}"))
        request.operation = next(operations, OPERATIONS[0])
        request.document_keys = context
        if key is not None:
            request.access_key, request.identity = key, key.identity
            request.document_keys = {**_SIGNED, **context}
        explanation = await self.gate.explain(request, action, resource)
        if (
            key is None
            and not explanation.is_allowed
            and await self._swift_admits(action, resource, scope, context)
        ):
            return Decision(True, Cause.SWIFT_ADDRESS.value)
        decision = await self._describe(explanation, key, resource)
        if names := ", ".join(filter(str.isprintable, explanation.missing_keys)):
            reason = f"{decision.reason} This may change with a value for {names}."
            return decision._replace(reason=reason)
        return decision

    async def _swift_admits(
        self, action: str, resource: Resource, scope: Scope, context: Context
    ) -> bool:
        container = resource.container
        if container is None or action not in _SWIFT_LEVELS:
            return False
        target = Target(_SWIFT_LEVELS[action], container.account, container.name, resource.key)
        referrer = context.get("aws:referer", ("",))[0].encode()
        try:
            await self._swift.admit(Caller(None, referrer, scope=scope), target, Permission.READ)
        except SwiftError:
            return False
        return True

    async def _describe(
        self, explanation: Explanation, key: AccessKey | None, resource: Resource
    ) -> Decision:
        is_allowed, cause, number, index, _ = explanation
        if index is None:
            return Decision(is_allowed, cause.value)
        title: str = cause.value
        text: str | bytes | None = None
        if key is not None and cause is Cause.IDENTITY_POLICY:
            text, account = list(key.identity_policies or ())[number], key.identity.account
            directory = (await DirectoryStore(self.engine).get(account)).directory
            titles = policy_titles(directory, display_name(account), key.id)
            title = titles.get(text, "the policy for the user's role in the project")
        elif key is not None and cause is Cause.KEY_POLICY:
            text = list(key.session_policies or ())[number]
        elif resource.container is not None:
            text = await self._configurations.get(resource.container, POLICY, bytes)
            stored = parse_document(text)
            is_appended = index >= (0 if stored is None else len(stored.statements))
            if is_appended and is_allowed and with_swift_grants(resource.container, None):
                return Decision(True, Cause.SWIFT_ACL.value)
        statements = json.loads(text)["Statement"] if text else []
        statements = statements if isinstance(statements, list) else [statements]
        if index >= len(statements):
            raise IamError("ConcurrentModification", "The policy has just changed; try again.")
        statement = statements[index]
        sid = f" ({indent_json(statement['Sid'])[1:-1]})" if statement.get("Sid") else ""
        reason = f"Statement {index + 1}{sid} of {title} {'allows' if is_allowed else 'denies'} it."
        return Decision(is_allowed, reason, indent_json(statement))


async def _receive() -> Message:
    return {"type": "http.disconnect"}


async def _send(_message: Message) -> None:
    raise ConnectionError("a simulated request has no client")
