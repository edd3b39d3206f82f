"""Stacks within stacks: from a template of their own, or with many resources of one kind."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from atoll.failures import ConflictError, InvalidError
from orchestration.resources.properties import (
    ANY,
    LIST,
    MAP,
    WHOLE,
    Properties,
    Property,
)
from orchestration.resources.resource_type import Child, Job, Kind
from orchestration.template.design import Given
from orchestration.template.parameters import BOOLEAN, JSON, NUMBER, STRING
from orchestration.template.parameters import LIST as TEXTS
from orchestration.template.substitution import members


class StackWithin(Kind):
    """What all kinds of stacks within stacks do alike.

    Attributes:
        timeout: the property that limits the minutes of an action, if there is one.
    """

    timeout = ""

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
        minutes = job[self.timeout] if self.timeout else None
        if child.status != "COMPLETE" and minutes and job.age_s() > minutes * 60:
            raise ConflictError(f"The nested stack did not complete within {minutes} min.")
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
    timeout = "timeout"
    properties: Mapping[str, Property] = {
        "template": Property(type=ANY, is_required=True, is_updatable=True, about="Its template."),
        "parameters": Property(type=MAP, default={}, is_updatable=True, about="Their values."),
        "timeout": Property(type=WHOLE, is_updatable=True, about="Minutes that it may take."),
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
    timeout = "TimeoutInMinutes"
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
        if job["Tags"] and not job.given.is_lenient:
            raise InvalidError("Tags of a nested stack are not supported.")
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

    def reference(self, thing_id: str, attributes: Mapping[str, Any]) -> Any:
        """Return the output `OS::stack_id` if the template has it, or else the stack's id."""
        return attributes.get("OS::stack_id") or thing_id

    def can_change(self, _names: Any) -> bool:
        """Return that the inner stack decides what of it is replaced."""
        return True


def group_of(job: Job, names: list[str], definition: Mapping[str, Any], word: str) -> Given:
    """Return what a stack of equal resources is made from.

    Args:
        definition: type, properties and metadata of each.
        word: that becomes the name of each within its properties.
    """
    resources = members(definition, word, names)
    template = {"heat_template_version": "2021-04-16", "resources": resources}
    return replace(job.given, template=template, parameters={}, defaults={})


KINDS: Final = (Stack, AwsStack)
