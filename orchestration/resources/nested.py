"""Stacks within stacks: from a template of their own, or with many resources of one kind."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from atoll.failures import ConflictError, InvalidError
from orchestration.resources.kind import Child, Job, Kind
from orchestration.resources.properties import (
    ANY,
    LIST,
    MAP,
    WHOLE,
    Properties,
    Property,
)
from orchestration.template.design import Given
from orchestration.template.evaluating import pick
from orchestration.template.parameters import BOOLEAN, JSON, NUMBER, STRING
from orchestration.template.parameters import LIST as TEXTS
from orchestration.template.substitution import members

COUNT_MAX: Final = 1000
"""Members of a group."""


class StackWithin(Kind):
    """What all kinds of stacks within stacks do alike."""

    async def given_for(self, job: Job) -> Given:
        """Return what the inner stack is made from."""
        raise NotImplementedError

    async def create(self, job: Job) -> str:
        """Begin the inner stack."""
        return await job.children.create(job.full_name, await self.given_for(job))

    async def find(self, job: Job) -> str:
        """Look for the inner stack, which knows whose it is."""
        return await job.children.find()

    async def update(self, job: Job) -> None:
        """Begin to change the inner stack."""
        await job.children.update(job.id, await self.given_for(job))

    async def settle(self, job: Job) -> bool:
        """Return whether the inner stack is as it is to be.

        Raises:
            ConflictError: it failed; the error says why.
        """
        child = await self._look(job)
        if child.status == "FAILED":
            raise ConflictError(child.reason)
        return child.status == "COMPLETE"

    async def delete(self, job: Job) -> bool:
        """Delete the inner stack, and return whether it is gone.

        Raises:
            ConflictError: something of it cannot be deleted; the error says why.
        """
        child = await job.children.look(job.id)
        if child is None:
            return True
        if child.action == "DELETE" and child.status == "FAILED" and job.memory.get("is_leaving"):
            raise ConflictError(child.reason)
        if child.action != "DELETE" or child.status == "FAILED":
            await job.children.delete(job.id)
            await job.note(is_leaving=True)
        return False

    async def _look(self, job: Job) -> Child:
        child = await job.children.look(job.id)
        if child is None:
            raise ConflictError("The inner stack is not there any more.")
        return child


class Stack(StackWithin):
    """OS::Heat::Stack."""

    type = "OS::Heat::Stack"
    about = "A stack within the stack."
    properties: Mapping[str, Property] = {
        "template": Property(type=ANY, is_required=True, is_updatable=True, about="Its template."),
        "parameters": Property(type=MAP, default={}, is_updatable=True, about="Their values."),
        "timeout": Property(type=WHOLE, is_updatable=True, about="The outer stack's counts."),
    }
    attributes: Mapping[str, str] = {
        "outputs": "Its outputs.",
        "stack_name": "Its name.",
    }

    async def given_for(self, job: Job) -> Given:
        """Return template and parameters."""
        return replace(
            job.given, template=job["template"], parameters=job["parameters"], defaults={}
        )

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return its outputs."""
        return {"outputs": dict((await self._look(job)).outputs), "stack_name": job.full_name}


class AwsStack(StackWithin):
    """AWS::CloudFormation::Stack, whose template lies in this cloud's store."""

    type = "AWS::CloudFormation::Stack"
    about = "A stack within the stack."
    properties: Mapping[str, Property] = {
        "TemplateURL": Property(
            is_required=True, is_updatable=True, about="An object of this cloud's store."
        ),
        "Parameters": Property(type=MAP, default={}, is_updatable=True, about="Their values."),
        "TimeoutInMinutes": Property(type=WHOLE, is_updatable=True),
        "Tags": Property(type=LIST, default=[], is_updatable=True),
    }

    async def given_for(self, job: Job) -> Given:
        """Return template and parameters."""
        path = unquote(urlsplit(job["TemplateURL"]).path).lstrip("/")
        answer = await job.store.s3("GET", path)
        if answer.status == 404:
            raise InvalidError(f"There is no template at {job['TemplateURL']}.")
        text = answer.body.decode("utf-8-sig", "replace")
        return replace(job.given, template=text, parameters=job["Parameters"], defaults={})

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return its outputs."""
        outputs = (await self._look(job)).outputs
        return {f"Outputs.{name}": value for name, value in outputs.items()}

    def has_attribute(self, name: str) -> bool:
        """Return whether it is the name of an output."""
        return name.startswith("Outputs.")


_TYPES: Final = {STRING: "string", NUMBER: "number", BOOLEAN: "boolean", TEXTS: "list", JSON: "map"}


class TemplateKind(StackWithin):
    """A type that a template of the user's describes: parameters are properties.

    Its outputs are attributes.
    """

    def __init__(self, name: str) -> None:
        """Take the template's name among the files."""
        self.type = name
        self.about = "What a template describes."

    def schema(self, given: Given) -> Properties:
        """Return the template's parameters."""
        template = given.template_in(self.type)
        return {
            name: Property(
                type=ANY if one.type == JSON else _TYPES[one.type],
                about=one.about,
                is_required=not one.has_default,
                is_updatable=True,
            )
            for name, one in template.parameters.items()
        }

    async def given_for(self, job: Job) -> Given:
        """Return template and parameters."""
        return replace(job.given, template=job.given.files[self.type], parameters=job.properties)

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return its outputs."""
        return dict((await self._look(job)).outputs)

    def has_attribute(self, _name: str) -> bool:
        """Return that any may be asked for; one that is no output has no value."""
        return True

    def can_change(self, _names: Any) -> bool:
        """Return that the inner stack decides what of it is replaced."""
        return True


class ResourceGroup(StackWithin):
    """OS::Heat::ResourceGroup."""

    type = "OS::Heat::ResourceGroup"
    about = "Resources that are alike."
    properties: Mapping[str, Property] = {
        "count": Property(type=WHOLE, default=1, is_updatable=True, about="How many."),
        "index_var": Property(
            default="%index%", is_updatable=True, about="A word that becomes the number of each."
        ),
        "resource_def": Property(
            type=MAP,
            is_required=True,
            is_updatable=True,
            members={
                "type": Property(is_required=True),
                "properties": Property(type=MAP, default={}),
                "metadata": Property(type=MAP, default={}),
            },
            about="What they are.",
        ),
        "removal_policies": Property(type=LIST, default=[], is_updatable=True),
    }
    attributes: Mapping[str, str] = {
        "refs": "What stands for each.",
        "refs_map": "The same, by their names.",
        "attributes": "An attribute of each, by their names.",
    }

    def names(self, job: Job) -> list[str]:
        """Return the names of the members."""
        if not 0 <= job["count"] <= COUNT_MAX:
            raise InvalidError(f"A group has from 0 to {COUNT_MAX} members.")
        return [str(number) for number in range(job["count"])]

    async def given_for(self, job: Job) -> Given:
        """Return a template with a resource for each member."""
        return group_of(job, self.names(job), job["resource_def"], job["index_var"])

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return what stands for each member, and their attributes."""
        members = dict(sorted((await self._look(job)).resources.items(), key=_by_number))
        return {
            "refs": [reference for reference, _ in members.values()],
            "refs_map": {name: reference for name, (reference, _) in members.items()},
            "members": {name: dict(attributes) for name, (_, attributes) in members.items()},
        }

    def has_attribute(self, _name: str) -> bool:
        """Return that any may be asked for: those of the members."""
        return True

    def attribute(self, attributes: Mapping[str, Any], name: str) -> Any:
        """Return an attribute of the group, of one member, or of each."""
        members = attributes.get("members", {})
        if name in ("refs", "refs_map"):
            return attributes.get(name)
        if name == "attributes":
            names = {attribute for member in members.values() for attribute in member}
            return {
                attribute: {name: member.get(attribute) for name, member in members.items()}
                for attribute in names
            }
        if name.startswith("resource."):
            _, number, *path = name.split(".")
            return (
                pick(members, [number, ".".join(path)])
                if path
                else attributes.get("refs_map", {}).get(number)
            )
        return [member.get(name) for member in members.values()]


def _by_number(member: tuple[str, Any]) -> tuple[int, str]:
    name = member[0]
    return (int(name), "") if name.isdecimal() else (COUNT_MAX, name)


def group_of(job: Job, names: list[str], definition: Mapping[str, Any], word: str) -> Given:
    """Return what a stack of equal resources is made from.

    Args:
        job: of the group.
        names: of the members.
        definition: type, properties and metadata of each.
        word: that becomes the name of each within its properties.
    """
    resources = members(definition, word, names)
    template = {"heat_template_version": "2021-04-16", "resources": resources}
    return replace(job.given, template=template, parameters={}, defaults={})


KINDS: Final = (Stack, AwsStack, ResourceGroup)
