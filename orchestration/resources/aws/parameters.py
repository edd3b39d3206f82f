"""Reads what a template's parameters and dynamic references name in SSM and EC2.

This happens once, when the request comes; the results are part of the stack's inputs. So a later
change in SSM affects only the next update.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from orchestration.errors import RequestLimitExceeded, StackValidationFailed, at
from orchestration.resources.aws.references import KINDS, Aws, Kind, find_view
from orchestration.resources.resource_type import RefusedError
from orchestration.template.capabilities import check_capabilities
from orchestration.template.design import AwsInputs, StackDefinition, StackIdentity, StackInputs
from orchestration.template.limits import Budget
from orchestration.template.parameters import Parameter, read_list, values_of
from orchestration.template.secrecy import redacting
from orchestration.template.template import parse
from orchestration.template.values import UNKNOWN

LOOKUPS_MAX: Final = 200
_GROUPS: Final = KINDS["security_group"]
_LISTINGS: Final = {
    "AWS::EC2::Image::Id": KINDS["image"],
    "AWS::EC2::Instance::Id": KINDS["server"],
    "AWS::EC2::SecurityGroup::Id": _GROUPS,
    "AWS::EC2::Subnet::Id": KINDS["subnet"],
    "AWS::EC2::Volume::Id": KINDS["volume"],
    "AWS::EC2::VPC::Id": KINDS["router"],
    "AWS::EC2::SecurityGroup::GroupName": _GROUPS._replace(prefix="", filter="group-name"),
    "AWS::EC2::KeyPair::KeyName": Kind("", "DescribeKeyPairs", "keySet", "key-name"),
    "AWS::EC2::AvailabilityZone::Name": Kind(
        "", "DescribeAvailabilityZones", "availabilityZoneInfo", "zone-name"
    ),
}
_OPENSTACK_ZONE: Final = "nova"


class _Recorder(dict[str, Any]):
    """Resolved values that record the missing names."""

    def __missing__(self, name: str) -> Any:
        return self.setdefault(name, UNKNOWN)


async def with_lookups(
    inputs: StackInputs, identity: StackIdentity, aws: Aws, compute: Callable[..., Awaitable[Any]]
) -> AwsInputs:
    """Check the capabilities, and return `inputs.aws` with `resolved` and `described`.

    Args:
        compute: runs a function off the event loop.

    Raises:
        StackValidationFailed: a value names nothing, or may not be read.
    """
    options: AwsInputs = {**(inputs.aws or {}), "resolved": {}, "described": {}}
    typed = await compute(_typed_values, inputs)
    resolved: dict[str, str] = {}
    described: dict[str, list[Mapping[str, str]]] = {}
    lookups = _Lookups(aws)
    for parameter, value in typed:
        with at("Parameters", parameter.name), redacting(value):
            if parameter.is_from_ssm:
                resolved[value] = text = await lookups.ssm(value)
                value = read_list(text) if parameter.is_list else text
            if parameter.resource_type and options.get("uses_ec2"):
                entries = value if isinstance(value, list) else [value]
                described[parameter.name] = [
                    await lookups.ec2(parameter.resource_type, entry) for entry in entries if entry
                ]
    if "{{resolve:" in str((inputs.template, inputs.parameters)):
        for name in await compute(_references, inputs, identity, resolved):
            resolved[name] = await lookups.ssm(name)
    return {**options, "resolved": resolved, "described": described}


def _typed_values(inputs: StackInputs) -> list[tuple[Parameter, Any]]:
    template = parse(inputs.template)
    if inputs.aws and "capabilities" in inputs.aws:
        is_strict = inputs.aws.get("checks_users", False)
        check_capabilities(template, inputs.aws["capabilities"], is_strict=is_strict)
    values = values_of(template.parameters, inputs.parameters, inputs.defaults, Budget())
    return [
        (parameter, values[name])
        for name, parameter in template.parameters.items()
        if (parameter.is_from_ssm or parameter.resource_type) and values[name] is not None
    ]


def _references(
    inputs: StackInputs, identity: StackIdentity, resolved: Mapping[str, str]
) -> list[str]:
    """Return the names in the dynamic references, which may be built from parameters."""
    recorder = _Recorder(resolved)
    recording = replace(inputs, aws={**(inputs.aws or {}), "resolved": recorder})
    with suppress(StackValidationFailed):  # the validation of the stack reports it
        StackDefinition(recording, identity, lambda _name: UNKNOWN)
    return [name for name, value in recorder.items() if value is UNKNOWN]


class _Lookups:
    """Sends a bounded number of requests."""

    def __init__(self, aws: Aws) -> None:
        self._aws = aws
        self._count = 0

    async def _call(self, service: str, action: str, **params: Any) -> dict[str, Any]:
        self._count += 1
        if self._count > LOOKUPS_MAX:
            raise RequestLimitExceeded(f"A template looks up at most {LOOKUPS_MAX} values.")
        try:
            return await self._aws(service, action, **params)
        except RefusedError as error:
            if error.status >= 500:
                raise
            raise StackValidationFailed(str(error)) from error

    async def ssm(self, name: str) -> str:
        """Return the value of an SSM parameter."""
        views = (await self._call("ssm", "GetParameters", Names=[name]))["Parameters"]
        if not views:
            reason = f"Unable to fetch parameters [{name[:200]}] from parameter store."
            raise StackValidationFailed(reason)
        if views[0]["Type"] == "SecureString":
            raise StackValidationFailed(f"{name[:200]} is a SecureString, which stacks cannot use.")
        return str(views[0]["Value"])

    async def ec2(self, type_: str, value: str) -> Mapping[str, str]:
        """Check that a value exists, and return the attributes that `Fn::ValueOf` can read."""
        view: Mapping[str, Any] | None = {}
        # Earlier releases took OpenStack's names and UUIDs here; the resources check those.
        if (
            (kind := _LISTINGS.get(type_))
            and value.startswith(kind.prefix)
            and value != _OPENSTACK_ZONE
        ):
            view = await find_view(self._call, kind, value)
        if view is None:
            raise StackValidationFailed(f"The {type_} {value[:200]} does not exist.")
        return {
            "Ref": value,
            "VpcId": view.get("vpcId", ""),
            "AvailabilityZone": view.get("availabilityZone", ""),
            **{f"Tags.{tag['key']}": tag["value"] for tag in view.get("tagSet") or ()},
        }
