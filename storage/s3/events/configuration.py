"""The document NotificationConfiguration: parses and checks it, and matches its rules with events.

Amazon S3 API Reference, "PutBucketNotificationConfiguration"; S3 User Guide, "Supported event types
for SQS, SNS, and Lambda" and "Configuring event notifications using object key name filtering".
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from itertools import combinations
from typing import NamedTuple
from urllib.parse import unquote_plus

from atoll.aws.xml import Content, Element, document
from storage.s3.documents import allow_only, only, parse_document, texts
from storage.s3.errors import S3Error
from storage.s3.settings import webhook_name

NOTIFICATION = "notification"
ROOT = "NotificationConfiguration"
RULES_MAX = 100
AFFIX_LENGTH_MAX = 1024
_ARN_ELEMENTS = {
    "TopicConfiguration": "Topic",
    "QueueConfiguration": "Queue",
    "CloudFunctionConfiguration": "CloudFunction",
}
EVENT_KINDS = frozenset(
    f"{family}:{one}"
    for family, kinds in {
        "ObjectCreated": ("Put", "Post", "Copy", "CompleteMultipartUpload"),
        "ObjectRemoved": ("Delete", "DeleteMarkerCreated"),
        "ObjectTagging": ("Put", "Delete"),
        "ObjectAcl": ("Put",),
        "ObjectRetention": ("Put",),
        "LifecycleExpiration": ("Delete", "DeleteMarkerCreated"),
        "Replication": (
            "OperationFailedReplication",
            "OperationMissedThreshold",
            "OperationNotTracked",
            "OperationReplicatedAfterThreshold",
        ),
        "ObjectRestore": ("Post", "Completed", "Delete"),
        "ObjectAnnotation": ("Put", "Delete"),
    }.items()
    for one in kinds
)
"""The valid kinds of events. Those of the last three families never occur here."""

_WILDCARDS = frozenset(f"{kind.partition(':')[0]}:*" for kind in EVENT_KINDS)
_SINGLE = frozenset(("ReducedRedundancyLostObject", "LifecycleTransition", "IntelligentTiering"))
_MINIO_READS = frozenset(f"ObjectAccessed:{name}" for name in ("*", "Get", "Head"))
"""They never occur here, but `mc event add` asks for them by default."""
IsMinio = Callable[[str], bool]
"""Returns whether an ARN names a webhook of MinIO's, whose rules may overlap and name reads."""


def _never(_arn: str) -> bool:
    return False


class Rule(NamedTuple):
    """Sends some events to a target.

    Attributes:
        id: the rule's id.
        arn: the target's ARN.
        kinds: the types of events, without "s3:"; may end in an asterisk.
        prefix: a prefix that the object's name must have.
        suffix: a suffix that the object's name must have.
    """

    id: str
    arn: str
    kinds: tuple[str, ...]
    prefix: str = ""
    suffix: str = ""

    @property
    def reads(self) -> tuple[str, ...]:
        """Those of its kinds that stand for reads, which cause no events."""
        return tuple(kind for kind in self.kinds if kind in _MINIO_READS)

    def admits(self, kind: str, name: str) -> bool:
        """Tell whether the rule matches an event."""
        return (
            name.startswith(self.prefix)
            and name.endswith(self.suffix)
            and any(_covers(wanted, kind) for wanted in self.kinds)
        )


def parse_notification(data: bytes, is_minio: IsMinio = _never) -> tuple[Rule, ...]:
    """Return the rules in a document. There may be none.

    Raises:
        S3Error: MalformedXML or InvalidArgument.
    """
    return _rules(parse_document(data, ROOT), is_minio)


def parse_stored(data: bytes) -> tuple[Rule, ...]:
    """Return the rules of an accepted document, whose targets may have been removed since."""
    return parse_notification(data, lambda arn: bool(webhook_name(arn)))


def check_targets(rules: Collection[Rule], known: Collection[str]) -> None:
    """Check that the operator has configured all targets.

    Raises:
        S3Error: InvalidArgument.
    """
    unknown = [rule.arn for rule in rules if rule.arn not in known]
    if unknown:
        raise S3Error(
            "InvalidArgument",
            "Unable to validate the following destination configurations",
            ArgumentName=unknown[0],
            ArgumentValue="The destination is not known here",
        )


def with_ids(data: bytes, draw: Callable[[], str], is_minio: IsMinio = _never) -> bytes:
    """Return a valid document in which every rule has an id.

    Args:
        data: the document.
        draw: returns a new id.

    Raises:
        S3Error: the errors of `parse_notification`.
    """
    root = parse_document(data, ROOT)
    _rules(root, is_minio)
    for rule in root:
        if rule.name in _ARN_ELEMENTS and not rule.value("Id"):
            rule.children = [child for child in rule if child.name != "Id"]
            made = Element("Id", {})
            made.text = draw()
            rule.children.insert(0, made)
    return document(ROOT, _content(root))


def _content(element: Element) -> Content:
    if not element.children:
        return element.text.strip()
    return [(child.name, _content(child)) for child in element]


def _rules(root: Element, is_minio: IsMinio) -> tuple[Rule, ...]:
    allow_only(root, *_ARN_ELEMENTS, "EventBridgeConfiguration")
    if root.find("EventBridgeConfiguration") is not None:
        raise S3Error("NotImplemented", "There is no EventBridge here.")
    if len(root.children) > RULES_MAX:
        raise S3Error("InvalidArgument", f"A bucket may have {RULES_MAX} configurations.")
    rules = tuple(_rule(element, is_minio) for element in root)
    ids = [rule.id for rule in rules if rule.id]
    if len(set(ids)) != len(ids):
        raise S3Error("InvalidArgument", "Same ID used for multiple configurations.")
    exclusive = (rule for rule in rules if not is_minio(rule.arn))
    if any(_is_ambiguous(one, other) for one, other in combinations(exclusive, 2)):
        message = (
            "Configuration is ambiguously defined. Cannot have overlapping suffixes in two rules "
            "if the prefixes are overlapping for the same event type."
        )
        raise S3Error("InvalidArgument", message)
    return rules


def _rule(element: Element, is_minio: IsMinio) -> Rule:
    arn_element = _ARN_ELEMENTS[element.name]
    allow_only(element, "Id", arn_element, "Event", "Filter")
    arn, kinds = only(element, arn_element), texts(element, "Event")
    if not arn or not kinds:
        raise S3Error("MalformedXML")
    known = EVENT_KINDS | _WILDCARDS | _SINGLE
    if is_minio(arn.strip()):
        known |= _MINIO_READS
    for kind in kinds:
        name = kind.removeprefix("s3:")
        if name == kind or name not in known:
            message = f"The event '{kind}' is not supported for notifications"
            raise S3Error("InvalidArgument", message, ArgumentName="Event", ArgumentValue=kind)
    bare = tuple(kind.removeprefix("s3:") for kind in kinds)
    if any(_overlap(one, other) for one, other in combinations(bare, 2)):
        raise S3Error("InvalidArgument", "An event type is covered twice by one configuration.")
    return Rule(only(element, "Id") or "", arn.strip(), bare, *_affixes(element))


def _affixes(element: Element) -> tuple[str, str]:
    """Return the prefix and the suffix that a rule requires."""
    filters = element.all("Filter")
    if not filters:
        return "", ""
    allow_only(filters[0], "S3Key")
    found: dict[str, str] = {}
    for part in filters[0]:
        allow_only(part, "FilterRule")
        for one in part:
            allow_only(one, "Name", "Value")
            name, value = (only(one, "Name") or "").lower(), only(one, "Value") or ""
            if name not in ("prefix", "suffix"):
                message = "filter rule name must be either prefix or suffix"
                raise S3Error("InvalidArgument", message, ArgumentName="FilterRule.Name")
            if name in found:
                message = f"Cannot specify more than one {name} rule in a filter."
                raise S3Error("InvalidArgument", message)
            if len(value) > AFFIX_LENGTH_MAX:
                message = f"Size of filter rule value cannot exceed {AFFIX_LENGTH_MAX} bytes"
                raise S3Error("InvalidArgument", message)
            found[name] = unquote_plus(value)
    return found.get("prefix", ""), found.get("suffix", "")


def _is_ambiguous(one: Rule, other: Rule) -> bool:
    """Tell whether two rules could match the same event."""
    prefixes = one.prefix.startswith(other.prefix) or other.prefix.startswith(one.prefix)
    suffixes = one.suffix.endswith(other.suffix) or other.suffix.endswith(one.suffix)
    return prefixes and suffixes and any(_overlap(a, b) for a in one.kinds for b in other.kinds)


def _overlap(one: str, other: str) -> bool:
    return _covers(one, other) or _covers(other, one)


def _covers(wanted: str, kind: str) -> bool:
    """Tell whether a kind from a rule, perhaps with an asterisk, includes another kind."""
    return wanted == kind or (wanted.endswith("*") and kind.startswith(wanted[:-1]))
