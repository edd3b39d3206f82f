"""The actions of the Parameter Store: their requests, handlers and responses."""

from __future__ import annotations

import re
from typing import Annotated, Final, Literal

from pydantic import Field

from atoll.aws.forms import Form
from atoll.failures import CodedError, InvalidError
from atoll.patterns import AllowedPattern
from atoll.web import ResponseBody
from compute.ssm import parameters
from compute.ssm.account import PUBLIC, SECURE, Account
from compute.ssm.filters import KEY_ID, Filter, PagedRequest, PrefixFilter, is_below
from compute.ssm.model import ParameterRow

VALUE_BYTES_MAX: Final = {"Standard": 4096, "Advanced": 8192}
NAME_LENGTH_MAX: Final = 1011
LEVELS_MAX: Final = 15
_NAME: Final = re.compile(r"[\w.-]+|(/[\w.-]+)+", re.ASCII)
_RESERVED: Final = re.compile(r"/?(aws|ssm)", re.IGNORECASE)
_NO_NUL: Final = r"^[^\x00]*$"

Name = Annotated[str, Field(min_length=1, max_length=2048, pattern=_NO_NUL)]
Names = Annotated[tuple[Name, ...], Field(min_length=1, max_length=10)]
Prose = Annotated[str, Field(max_length=1024, pattern=_NO_NUL)]
Filters = Annotated[tuple[Filter, ...], Field(max_length=50)]


class Tag(Form):
    """A key and its value."""

    key: Annotated[str, Field(min_length=1, max_length=128)]
    value: Annotated[str, Field(max_length=256)]


Tags = Annotated[tuple[Tag, ...], Field(max_length=parameters.TAGS_MAX)]


class PutParameter(Form):
    """A new parameter or version. Omitted attributes keep their values."""

    UNSUPPORTED = ("Policies=[]|[{}]", f"KeyId={KEY_ID}")

    name: Name
    value: Annotated[str, Field(min_length=1, pattern=_NO_NUL)]
    type: Literal["String", "StringList", "SecureString"] | None = None
    description: Prose | None = None
    allowed_pattern: Prose | None = None
    overwrite: bool = False
    tags: Tags = ()
    tier: Literal["Standard", "Advanced", "Intelligent-Tiering"] | None = None
    data_type: Literal["text", "aws:ec2:image"] | None = None


async def put_parameter(account: Account, params: PutParameter) -> ResponseBody:
    """Create a parameter, or add a version to it."""
    name, database = _checked_name(params.name.strip()), account.ssm.database
    if params.overwrite and params.tags:
        raise _invalid("Tags and Overwrite cannot be used together; use AddTagsToResource.")
    former = await database.read(parameters.find, account.project_id, name)
    if former is not None and not params.overwrite:
        message = "The parameter already exists. To replace its value, set Overwrite."
        raise CodedError("ParameterAlreadyExists", message)
    if former is None and params.type is None:
        raise _invalid("A new parameter needs a Type.")
    row = former or account.new_row(name, "")
    row = {
        **row,
        "version": former["version"] + 1 if former else 1,
        "value": params.value,
        "type": params.type or row["type"],
        "description": row["description"] if params.description is None else params.description,
        "data_type": params.data_type or row["data_type"],
        "tier": _tier(params, row["tier"]),
        "modified_ms": account.ssm.ec2.world.clock.wall_ns() // 1_000_000,
        "modified_by": account.user_arn,
        "tags": {tag.key: tag.value for tag in params.tags},
    }
    if params.allowed_pattern is not None:
        row["allowed_pattern"] = params.allowed_pattern
    await account.ssm.ec2.world.threads.run(_check_value, row)
    row["value"] = account.seal(row)
    await database.write(parameters.add_version, row)
    return {"Version": row["version"], "Tier": row["tier"]}


def _checked_name(name: str) -> str:
    if _RESERVED.match(name):
        raise _invalid('The name of a parameter must not begin with "aws" or "ssm".')
    if len(name) > NAME_LENGTH_MAX or not _NAME.fullmatch(name):
        raise _invalid(
            f"The name must have at most {NAME_LENGTH_MAX} letters, digits and characters of "
            '"_.-". A path must begin with "/", and must not end with it.'
        )
    if name.count("/") > LEVELS_MAX:
        message = f"A path can have at most {LEVELS_MAX} levels."
        raise CodedError("HierarchyLevelLimitExceededException", message)
    return name


def _tier(params: PutParameter, former: str) -> str:
    size_bytes = len(params.value.encode())
    tier: str = params.tier or former
    if tier == "Intelligent-Tiering":
        tier = "Advanced" if size_bytes > VALUE_BYTES_MAX["Standard"] else former
    if (former, tier) == ("Advanced", "Standard"):
        raise _invalid("An advanced parameter cannot become a standard one.")
    if size_bytes > VALUE_BYTES_MAX[tier]:
        raise _invalid(
            f"A value in the tier {tier} can have at most {VALUE_BYTES_MAX[tier]} bytes."
        )
    return tier


def _check_value(row: ParameterRow) -> None:
    if row["data_type"] == "aws:ec2:image" and not re.fullmatch("ami-[0-9a-f]+", row["value"]):
        raise _invalid("The value of an aws:ec2:image parameter must be the id of an image.")
    try:
        is_allowed = not row["allowed_pattern"] or AllowedPattern(row["allowed_pattern"]).fullmatch(
            row["value"]
        )
    except InvalidError as error:
        raise CodedError("InvalidAllowedPatternException", str(error)) from error
    if not is_allowed:
        message = f"The value does not match the pattern {row['allowed_pattern']}."
        raise CodedError("ParameterPatternMismatchException", message)


class GetParameter(Form):
    """A name or ARN, optionally followed by `:version`."""

    name: Name
    with_decryption: bool = False


async def get_parameter(account: Account, params: GetParameter) -> ResponseBody:
    """Show a parameter's value."""
    return {"Parameter": await _selected(account, params.name, params.with_decryption)}


class GetParameters(Form):
    """Several names; see `GetParameter`."""

    names: Names
    with_decryption: bool = False


async def get_parameters(account: Account, params: GetParameters) -> ResponseBody:
    """Show the values of several parameters, and list the names that do not exist."""
    views, unknown = [], []
    for name in sorted(set(params.names)):
        try:
            views.append(await _selected(account, name, params.with_decryption))
        except CodedError:
            unknown.append(name)
    return {"Parameters": views, "InvalidParameters": unknown}


class GetParametersByPath(PagedRequest):
    """Selects the parameters in a folder."""

    path: Annotated[Name, Field(pattern=r"^/[^\x00]*$")]
    recursive: bool = False
    parameter_filters: Filters = ()
    with_decryption: bool = False


async def get_parameters_by_path(account: Account, params: GetParametersByPath) -> ResponseBody:
    """Show the values of the parameters in a folder."""
    if params.path.startswith(PUBLIC):
        rows = await account.public()
    else:
        rows = await account.ssm.database.read(parameters.of_project, account.project_id)
    below = (row for row in rows if is_below(row["name"], params.path, params.recursive))
    page, more = params.page(below, params.parameter_filters)
    return {"Parameters": [_view(account, row, params.with_decryption) for row in page], **more}


class GetParameterHistory(PagedRequest):
    """Selects the versions of a parameter."""

    name: Name
    with_decryption: bool = False


async def get_parameter_history(account: Account, params: GetParameterHistory) -> ResponseBody:
    """List a parameter's versions."""
    name = (await account.get(params.name))["name"]
    rows = await account.ssm.database.read(parameters.history, account.project_id, name)
    page, more = params.page(rows)
    decrypt = params.with_decryption
    views = [
        {**_metadata(row), "Value": account.value(row, decrypt=decrypt), "Labels": []}
        for row in page
    ]
    return {"Parameters": views, **more}


class DescribeParameters(PagedRequest):
    """Selects parameters."""

    UNSUPPORTED = ("Shared",)

    filters: Annotated[tuple[PrefixFilter, ...], Field(max_length=50)] = ()
    parameter_filters: Filters = ()


async def describe_parameters(account: Account, params: DescribeParameters) -> ResponseBody:
    """List the project's parameters, without their values."""
    rows = await account.ssm.database.read(parameters.of_project, account.project_id)
    prefixes = (
        Filter.model_construct(key=entry.key, values=entry.values, option="BeginsWith")
        for entry in params.filters
    )
    page, more = params.page(rows, (*prefixes, *params.parameter_filters))
    views = [{**_metadata(row), "ARN": account.arn(row["name"])} for row in page]
    return {"Parameters": views, **more}


class DeleteParameter(Form):
    """The parameter to delete."""

    name: Name


async def delete_parameter(account: Account, params: DeleteParameter) -> ResponseBody:
    """Delete a parameter with all its versions."""
    if not await account.ssm.database.write(parameters.remove, account.project_id, [params.name]):
        raise parameters.not_found(params.name)
    return {}


class DeleteParameters(Form):
    """The parameters to delete."""

    names: Names


async def delete_parameters(account: Account, params: DeleteParameters) -> ResponseBody:
    """Delete several parameters, and list the names that do not exist."""
    deleted = await account.ssm.database.write(parameters.remove, account.project_id, params.names)
    unknown = [name for name in params.names if name not in deleted]
    return {"DeletedParameters": deleted, "InvalidParameters": unknown}


class ListTagsForResource(Form):
    """A parameter, by its name."""

    resource_type: Literal["Parameter"]
    resource_id: Name


async def list_tags_for_resource(account: Account, params: ListTagsForResource) -> ResponseBody:
    """List a parameter's tags."""
    row = await account.ssm.database.read(parameters.find, account.project_id, params.resource_id)
    if row is None:
        raise parameters.unknown_resource(params.resource_id)
    return {"TagList": [{"Key": key, "Value": value} for key, value in sorted(row["tags"].items())]}


class AddTagsToResource(ListTagsForResource):
    """A parameter and its new tags."""

    tags: Tags


async def add_tags_to_resource(account: Account, params: AddTagsToResource) -> ResponseBody:
    """Add tags to a parameter, or replace their values."""
    tags, name = {tag.key: tag.value for tag in params.tags}, params.resource_id
    await account.ssm.database.write(parameters.change_tags, account.project_id, name, tags, ())
    return {}


class RemoveTagsFromResource(ListTagsForResource):
    """A parameter and the keys of some of its tags."""

    tag_keys: Annotated[tuple[str, ...], Field(max_length=parameters.TAGS_MAX)]


async def remove_tags_from_resource(
    account: Account, params: RemoveTagsFromResource
) -> ResponseBody:
    """Remove tags from a parameter."""
    keys, name = params.tag_keys, params.resource_id
    await account.ssm.database.write(parameters.change_tags, account.project_id, name, {}, keys)
    return {}


async def _selected(account: Account, reference: str, decrypt: bool) -> dict[str, object]:
    view, selector = (
        _view(account, await account.get(reference), decrypt),
        account.split(reference)[1],
    )
    return {**view, "Selector": f":{selector}"} if selector else view


def _view(account: Account, row: ParameterRow, decrypt: bool) -> dict[str, object]:
    value = account.value(row, decrypt=decrypt)
    return {**_summary(row), "Value": value, "ARN": account.arn(row["name"])}


def _summary(row: ParameterRow) -> dict[str, object]:
    return {
        "Name": row["name"],
        "Type": row["type"],
        "Version": row["version"],
        "LastModifiedDate": row["modified_ms"] / 1000,
        "DataType": row["data_type"],
    }


def _metadata(row: ParameterRow) -> dict[str, object]:
    optional = {
        "Description": row["description"],
        "AllowedPattern": row["allowed_pattern"],
        "KeyId": KEY_ID if row["type"] == SECURE else "",
    }
    return {
        **_summary(row),
        **{name: value for name, value in optional.items() if value},
        "LastModifiedUser": row["modified_by"],
        "Tier": row["tier"],
        "Policies": [],
    }


def _invalid(message: str) -> CodedError:
    return CodedError("ValidationException", message)
