"""Resource types without a physical resource: random strings, values and wait conditions."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final

from atoll.failures import ConflictError, InvalidError
from atoll.world import Random
from orchestration.errors import StackValidationFailed
from orchestration.resources.properties import ANY, INTEGER, LIST, MAP, Properties, Property
from orchestration.resources.resource_type import Job, ResourceType
from orchestration.template.declarations import HOT_TYPES
from orchestration.template.evaluator import pick
from orchestration.template.parameters import Parameter
from orchestration.template.values import as_text, has_unknown

_DIGITS, _LOWER = "0123456789", "abcdefghijklmnopqrstuvwxyz"
_SIGNS: Final = "!#%+:=?@^_"
CLASSES: Final[Mapping[str, str]] = {
    "lettersdigits": _LOWER + _LOWER.upper() + _DIGITS,
    "letters": _LOWER + _LOWER.upper(),
    "lowercase": _LOWER,
    "uppercase": _LOWER.upper(),
    "digits": _DIGITS,
    "hexdigits": _DIGITS + "ABCDEF",
    "octdigits": _DIGITS[:8],
}
"""Name of a character class → its characters."""
LENGTH_MAX: Final = 512
SIGNALS_MAX: Final = 1000


class RandomString(ResourceType):
    """OS::Heat::RandomString."""

    type = "OS::Heat::RandomString"
    about = "A random string, such as a password."
    is_stateful = True
    properties: Mapping[str, Property] = {
        "length": Property(type=INTEGER, default=32, about="Its length."),
        "sequence": Property(choices=tuple(CLASSES), about="Its character class."),
        "character_classes": Property(
            type=LIST,
            entries=Property(
                type=MAP,
                members={
                    "class": Property(choices=tuple(CLASSES), default="lettersdigits"),
                    "min": Property(type=INTEGER, default=1),
                },
            ),
            about="Classes of characters, and how many of each there must be.",
        ),
        "character_sequences": Property(
            type=LIST,
            entries=Property(
                type=MAP,
                members={
                    "sequence": Property(is_required=True),
                    "min": Property(type=INTEGER, default=1),
                },
            ),
            about="Custom sets of characters, and how many of each there must be.",
        ),
        "salt": Property(about="Changing it generates a new string."),
    }
    attributes: Mapping[str, str] = {"value": "The generated string."}

    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check the length and the minimum counts."""
        if not has_unknown(dict(properties)):
            _check_groups(properties["length"], _groups(properties))

    async def create(self, job: Job) -> str:
        """Generate the string, and store it."""
        await job.note(value=draw(job.random, job["length"], _groups(job.properties)))
        return job.full_name

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the generated string."""
        return {"value": job.memory.get("value")}

    def reference(self, thing_id: str, attributes: Mapping[str, Any]) -> Any:
        """Return the generated string, which `get_resource` yields instead of an id."""
        return attributes.get("value")


def _groups(properties: Mapping[str, Any]) -> list[tuple[str, int]]:
    classes, sequences = (
        properties.get(f"character_{key}", ()) for key in ("classes", "sequences")
    )
    groups = [(CLASSES[entry["class"]], entry["min"]) for entry in classes]
    groups += [(entry["sequence"], entry["min"]) for entry in sequences]
    return groups or [(CLASSES[properties.get("sequence", "lettersdigits")], 1)]


def _check_groups(length: int, groups: Sequence[tuple[str, int]]) -> None:
    if not 1 <= length <= LENGTH_MAX or sum(least for _, least in groups) > length:
        raise StackValidationFailed(
            f"Length must be from 1 to {LENGTH_MAX}, and at least the sum of all min values."
        )
    if not all(characters and least >= 0 for characters, least in groups):
        raise StackValidationFailed(
            "A character sequence must not be empty, and min must be at least 0."
        )


def draw(random: Random, length: int, groups: Sequence[tuple[str, int]]) -> str:
    """Generate a random string from `groups`, which are pairs of characters and a minimum count.

    Raises:
        InvalidError: the length is out of range, or too short for the minimum counts.
    """
    _check_groups(length, groups)

    def one_of(characters: str) -> str:
        return characters[random.randrange(len(characters))]

    drawn = [one_of(characters) for characters, least in groups for _ in range(least)]
    drawn += [one_of("".join(one for one, _ in groups)) for _ in range(length - len(drawn))]
    for index in range(len(drawn) - 1, 0, -1):
        other = random.randrange(index + 1)
        drawn[index], drawn[other] = drawn[other], drawn[index]
    return "".join(drawn)


class Value(ResourceType):
    """OS::Heat::Value."""

    type = "OS::Heat::Value"
    about = "A value that is computed once, for use by other resources."
    properties: Mapping[str, Property] = {
        "value": Property(type=ANY, is_required=True, is_updatable=True, about="The value."),
        "type": Property(
            choices=tuple(HOT_TYPES),
            is_updatable=True,
            about="The type to convert the value to.",
        ),
    }
    attributes: Mapping[str, str] = {"value": "The value."}

    async def create(self, job: Job) -> str:
        """Return an id; there is nothing to create."""
        return job.full_name

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the value, converted to the type in the property `type`."""
        return self.predict(job.properties)

    def predict(self, properties: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return the value, converted to the type in the property `type`."""
        value, type_ = properties.get("value"), properties.get("type")
        if type_ is None or has_unknown([value, type_]):
            return {"value": value}
        return {"value": Parameter(name="value", type=HOT_TYPES[type_]).read(value)}


class Nothing(ResourceType):
    """OS::Heat::None: takes any properties and does nothing."""

    type = "OS::Heat::None"
    about = "A placeholder that accepts any properties and does nothing."

    async def create(self, job: Job) -> str:
        """Return an id; there is nothing to create."""
        return job.full_name

    def schema(self, given: Any) -> Properties:
        """Return a schema that accepts any property."""
        return _ANYTHING

    def has_attribute(self, _name: str) -> bool:
        """Return True: every attribute exists, and is null."""
        return True


class _Anything(dict[str, Property]):
    """A schema that contains every property name."""

    def __contains__(self, _name: object) -> bool:
        return True

    def __missing__(self, _name: str) -> Property:
        return Property(type=ANY, is_updatable=True)


_ANYTHING: Final = _Anything()


class WaitConditionHandle(ResourceType):
    """OS::Heat::WaitConditionHandle: takes signals for a wait condition."""

    type = "OS::Heat::WaitConditionHandle"
    about = "Receives signals for a wait condition."
    properties: Mapping[str, Property] = {
        "signal_transport": Property(
            default="TOKEN_SIGNAL",
            unsupported=("ZAQAR_SIGNAL",),
            about="Signals are sent by HTTP to a signed URL.",
        )
    }
    attributes: Mapping[str, str] = {
        "endpoint": 'The URL to signal: POST {"status": "SUCCESS"}. It needs no token.',
        "token": "Empty, because the URL is signed.",
        "curl_cli": 'A command that signals; add --data-binary \'{"status": "SUCCESS"}\'.',
        "signal": "The signal URL, as JSON.",
    }

    async def create(self, job: Job) -> str:
        """Return an id; there is nothing to create."""
        return job.full_name

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the signal URL, and a curl command for it."""
        url = job.signal_url()
        command = f"curl -i -X POST -H 'Content-Type: application/json' {url}"
        return {
            "endpoint": url,
            "token": "",
            "curl_cli": command,
            "signal": json.dumps({"alarm_url": url}),
        }

    async def signal(self, job: Job, told: Mapping[str, Any]) -> None:
        """Store a signal, replacing an earlier one with the same id."""
        words = {name.lower(): value for name, value in told.items()}
        status = str(words.get("status", "SUCCESS")).upper()
        if status not in ("SUCCESS", "FAILURE"):
            raise InvalidError(
                f"The status of a signal is SUCCESS or FAILURE, and not {status[:50]}."
            )
        if len(signals_in(job.memory)) >= SIGNALS_MAX:
            raise ConflictError(f"There are {SIGNALS_MAX} signals already.")
        id_ = str(words.get("id") or words.get("uniqueid") or job.random.randbytes(4).hex())
        reason = as_text(words.get("reason") or f"Signal {id_} received")
        signal = {"status": status, "reason": reason, "data": words.get("data")}
        await job.note(**{f"{_SIGNAL}{id_}": signal})


_SIGNAL: Final = "signal "
"""Each signal has its own memory key, so that concurrent signals do not overwrite each other."""


def signals_in(memory: Mapping[str, Any]) -> dict[str, Any]:
    """Return the signals in a handle's memory, by their ids."""
    items = memory.items()
    return {name.removeprefix(_SIGNAL): one for name, one in items if name.startswith(_SIGNAL)}


class WaitCondition(ResourceType):
    """OS::Heat::WaitCondition."""

    type = "OS::Heat::WaitCondition"
    about = "Completes when enough signals have arrived."
    properties: Mapping[str, Property] = {
        "handle": Property(is_required=True, about="The handle that receives the signals."),
        "timeout": Property(type=INTEGER, is_required=True, about="How many seconds to wait."),
        "count": Property(type=INTEGER, default=1, is_updatable=True, about="How many signals."),
    }
    attributes: Mapping[str, str] = {"data": "The signals' data as JSON, by signal id."}
    names: Mapping[str, str] = {"handle": "handle", "timeout": "timeout", "count": "count"}

    async def create(self, job: Job) -> str:
        """Return an id; `settle` does the waiting."""
        return job.full_name

    async def settle(self, job: Job) -> bool:
        """Return whether enough signals have arrived.

        Raises:
            ConflictError: a signal reported a failure, or the timeout has passed.
        """
        signals = await self._signals(job)
        failed = [one["reason"] for one in signals.values() if one["status"] == "FAILURE"]
        if failed:
            raise ConflictError(f"A signal reported a failure: {'; '.join(failed)}")
        count, timeout_s = job[self.names["count"]], job[self.names["timeout"]]
        if len(signals) >= count:
            return True
        if job.age_s() > timeout_s:
            raise ConflictError(f"{len(signals)} of {count} signals received within {timeout_s} s")
        return False

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the signals' data as JSON, by signal id."""
        signals = await self._signals(job)
        return {"data": json.dumps({id_: one["data"] for id_, one in signals.items()})}

    async def _signals(self, job: Job) -> dict[str, Any]:
        return signals_in(await job.recall(str(job[self.names["handle"]])))


class AwsWaitConditionHandle(WaitConditionHandle):
    """AWS::CloudFormation::WaitConditionHandle, whose `Ref` is its signal URL."""

    type = "AWS::CloudFormation::WaitConditionHandle"
    properties: Mapping[str, Property] = {}

    def reference(self, thing_id: str, attributes: Mapping[str, Any]) -> Any:
        """Return the signal URL."""
        return attributes.get("endpoint")


class UpdateWaitConditionHandle(AwsWaitConditionHandle):
    """OS::Heat::UpdateWaitConditionHandle."""

    type = "OS::Heat::UpdateWaitConditionHandle"
    about = "A handle that each update replaces, so that an OS::Heat::WaitCondition waits again."
    is_always_replaced = True


class AwsWaitCondition(WaitCondition):
    """AWS::CloudFormation::WaitCondition."""

    type = "AWS::CloudFormation::WaitCondition"
    takes_creation_policy = True
    properties: Mapping[str, Property] = {
        "Handle": Property(is_immutable=True, about="Receives the signals, without a policy."),
        "Timeout": Property(type=INTEGER, is_immutable=True, about="How many seconds to wait."),
        "Count": Property(type=INTEGER, default=1, is_updatable=True, about="How many signals."),
    }
    attributes: Mapping[str, str] = {"Data": "The signals' data as JSON, by signal id."}
    names: Mapping[str, str] = {"handle": "Handle", "timeout": "Timeout", "count": "Count"}

    def validate(self, properties: Mapping[str, Any]) -> None:
        """Check that a handle has a timeout."""
        if ("Handle" in properties) != ("Timeout" in properties):
            raise StackValidationFailed("It needs both Handle and Timeout, or a CreationPolicy.")

    async def settle(self, job: Job) -> bool:
        """Wait for the handle's signals; the engine waits for those of a creation policy."""
        return job["Handle"] is None or await super().settle(job)

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the signals' data under AWS's attribute name."""
        if job["Handle"] is None:
            return {"Data": "{}"}
        return {"Data": pick(await super().show(job), ["data"])}


TYPES: Final = (
    RandomString,
    Value,
    Nothing,
    WaitConditionHandle,
    WaitCondition,
    AwsWaitConditionHandle,
    UpdateWaitConditionHandle,
    AwsWaitCondition,
)
