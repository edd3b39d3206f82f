"""What an EC2 request accesses, for IAM's policies.

Source: "Actions, resources, and condition keys for Amazon EC2" (Service Authorization Reference).
The resources are derived from the parameters, so that a new action needs no entry here.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from atoll.aws.principal import Access, Requirement, request_tag_keys, tag_keys
from atoll.web import Call
from compute.ec2.account import Account, Ec2, account_of
from compute.ec2.condition_keys import attribute_keys
from compute.ec2.ebs.types import STANDARD
from compute.ec2.ids import type_of
from compute.ec2.inventory import Inventory
from compute.ec2.listing import View
from compute.ec2.selection import selected

_CREATED: Final[Mapping[str, tuple[str, ...]]] = {
    "AllocateAddress": ("elastic-ip",),
    "CopyImage": ("image",),
    "CreateImage": ("image", "snapshot"),
    "CreateLaunchTemplateVersion": (),
    "CreateNatGateway": ("natgateway",),
    "CreateNetworkAclEntry": (),
    "CreateRoute": (),
    "CreateTags": (),
    "ImportKeyPair": ("key-pair",),
    "RegisterImage": ("image",),
}
"""The types that an action creates, where its name does not say so as CreateVpc does."""
_CHANGED: Final[Mapping[str, tuple[str, ...]]] = {
    "ModifyInstanceMetadataOptions": ("metadataOptions",),
    "ModifyVolume": ("iops", "size", "throughput", "volumeType"),
}
"""Members of a view that an action changes. Their old values must not satisfy a limit."""
_OWNERLESS: Final = ("image", "snapshot")
"""Their ARNs have no account."""


class Accesses:
    """Describes the accesses of one request."""

    def __init__(self, account: Account, action: str, params: Any) -> None:
        # Condition keys must not depend on the alias that the caller chose.
        self.inventory = Inventory(replace(account, region=account.ec2.region))
        self._account = account
        self._action = action
        tags = {tag.key: tag.value or "" for tag in getattr(params, "tag", ())}
        self._common = {"ec2:region": (account.ec2.region,), **request_tag_keys(tags)}
        self.new_tags: dict[str, dict[str, str]] = {}
        for entry in getattr(params, "tag_specification", ()):
            own = self.new_tags.setdefault(entry.resource_type, {})
            own |= {tag.key: tag.value for tag in entry.tag}

    def general(self) -> Access:
        """Return the action without a resource."""
        return self._access("", "", {}, {})._replace(resource="*")

    def unmatched(self, kind: str) -> Access:
        """Return the action on a resource that was not found, but might be by the handler."""
        return self._access(kind, "*", {}, {})._replace(is_identified=False)

    async def existing(self, ids: Sequence[str]) -> list[Access]:
        """Return the action on each resource with one of some short ids."""
        by_kind: dict[str, list[str]] = {}
        for id_ in dict.fromkeys(ids):
            by_kind.setdefault(type_of(id_).name, []).append(id_)
        result, changed = [], _CHANGED.get(self._action, ())
        for kind, own in by_kind.items():
            for id_, view in zip(own, await self.inventory.views(kind, own), strict=True):
                tags = {tag["key"]: tag["value"] for tag in view["tagSet"]}
                keys = tag_keys("aws:resourcetag/", tags) | tag_keys("ec2:resourcetag/", tags)
                stable = {name: value for name, value in view.items() if name not in changed}
                result.append(self._access(kind, id_, stable, keys))
        return result

    def new(self, kind: str, view: View) -> list[Access]:
        """Return the accesses that create and tag a resource, given what is known of its view."""
        tags = self.new_tags.get(kind, {})
        access = self._access(kind, "*", view, request_tag_keys(tags))
        keys = {**access.keys, "ec2:createaction": (self._action,)}
        return [access, Access("ec2:CreateTags", access.resource, keys)] if tags else [access]

    def _access(self, kind: str, id_: str, view: View, keys: Mapping[str, Sequence[str]]) -> Access:
        arn = self._arn(kind, view.get("keyName", id_) if kind == "key-pair" else id_)
        attributes = attribute_keys(kind, view, self._arn)
        return Access(f"ec2:{self._action}", arn, {**self._common, **attributes, **keys})

    def _arn(self, kind: str, name: str) -> str:
        owner = "" if kind in _OWNERLESS else self._account.id
        return f"arn:aws:ec2:{self._account.ec2.region}:{owner}:{kind}/{name}"


async def accesses(ec2: Ec2, call: Call[Any], action: str) -> Sequence[Access]:
    """Return the action on each resource that a request selects or creates."""
    if action == "RunInstances":  # see `compute.ec2.instances.launch_access`
        return (Access(f"ec2:{action}", requirement=Requirement.POSSIBLE),)
    request = Accesses(account_of(ec2, call), action, call.body)
    if action.startswith("Describe") and not action.endswith("Attribute"):
        return (request.general(),)
    ids, unmatched = await selected(request.inventory, action, call.body)
    result = [*await request.existing(ids), *map(request.unmatched, sorted(unmatched))]
    for kind in dict.fromkeys((*_created_types(action), *request.new_tags)):
        result += request.new(kind, _new_view(action, call.body))
    return result or (request.general(),)


def _new_view(action: str, params: Any) -> View:
    """Return the members of a new resource's view that the request determines."""
    if action == "CreateVolume":
        view = {"encrypted": params.encrypted, "volumeType": params.volume_type or STANDARD}
        return view | ({"size": params.size} if params.size else {})
    if action == "CreateKeyPair":
        return {"keyName": params.key_name, "keyType": params.key_type}
    return {"keyName": params.key_name} if action == "ImportKeyPair" else {}


def _created_types(action: str) -> tuple[str, ...]:
    if action in _CREATED or not action.startswith("Create"):
        return _CREATED.get(action, ())
    noun = action.removeprefix("Create").removeprefix("Default")
    return ("-".join(re.findall("[A-Z][a-z0-9]*", noun)).lower(),)
