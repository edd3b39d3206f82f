"""Tags of resources."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from compute.ec2 import records
from compute.ec2.account import Account
from compute.ec2.errors import Ec2Error
from compute.ec2.forms import TAGS_MAX, Asked, Form, Listed, Tag, Text
from compute.ec2.ids import kind_of
from compute.ec2.listing import Listing, narrow, page
from compute.ec2.model import TAG_KEY_LENGTH, TAG_VALUE_LENGTH
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.visibility import check_seen

RESOURCES_MAX = 1000
_RESERVED = "aws:"
TAGS = Listing(
    id="_place", has_tags=False, filters=("key", "resource-id", "resource-type", "value")
)


class DescribeTags(Listed):
    """Which tags to show."""


async def describe_tags(account: Account, asked: DescribeTags) -> Answer:
    """Show the tags of all resources."""
    found = await account.ec2.database.read(records.read_tags, account.project_id)
    shown = [
        {
            "resourceId": short_id,
            "resourceType": kind_of(short_id).name,
            "key": key,
            "value": value,
            "_place": f"{short_id} {key}",
        }
        for short_id, tags in found.items()
        for key, value in tags.items()
    ]
    here, token = page(narrow(shown, asked.filter, TAGS), asked, TAGS)
    return {"tagSet": here, "nextToken": token}


class _Resources(Asked):
    """Some resources."""

    resource_id: Annotated[tuple[Text, ...], Field(min_length=1, max_length=RESOURCES_MAX)]


class CreateTags(_Resources):
    """Tags for resources."""

    tag: Annotated[tuple[Tag, ...], Field(min_length=1, max_length=TAGS_MAX)]


async def create_tags(account: Account, asked: CreateTags) -> Answer:
    """Give resources some tags, in the place of those with the same keys."""
    new = {tag.key: tag.value for tag in asked.tag}
    if any(key.startswith(_RESERVED) for key in new):
        told = f"Tag keys starting with '{_RESERVED}' are reserved for internal use"
        raise Ec2Error("InvalidParameterValue", told)
    for short_id in asked.resource_id:
        await check_seen(account, short_id)
    before = await account.ec2.database.read(records.read_tags, account.project_id)
    for short_id in asked.resource_id:
        if len({**before.get(short_id, {}), **new}) > TAGS_MAX:
            told = f"{short_id} would have more than {TAGS_MAX} tags."
            raise Ec2Error("TagLimitExceeded", told)
    await account.ec2.database.write(records.set_tags, account.project_id, asked.resource_id, new)
    return None


class OldTag(Form):
    """A tag that goes, whatever its value is unless the request says that, too."""

    key: Annotated[str, Field(min_length=1, max_length=TAG_KEY_LENGTH)]
    value: Annotated[str, Field(max_length=TAG_VALUE_LENGTH)] | None = None


class DeleteTags(_Resources):
    """Tags that go."""

    tag: Annotated[tuple[OldTag, ...], Field(max_length=TAGS_MAX)] = ()


async def delete_tags(account: Account, asked: DeleteTags) -> Answer:
    """Take tags from resources; without a key, all of them."""
    keys = {tag.key: tag.value for tag in asked.tag} or None
    await account.ec2.database.write(
        records.remove_tags, account.project_id, asked.resource_id, keys
    )
    return None


ROUTES = (
    reads(describe_tags, DescribeTags),
    changes(create_tags, CreateTags),
    changes(delete_tags, DeleteTags),
)
