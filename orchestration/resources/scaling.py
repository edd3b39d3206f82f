"""Groups of equal resources that grow and shrink by signals, such as those of alarms."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any, Final

from atoll.failures import ConflictError, InvalidError
from orchestration.resources.groups import COUNT_MAX, ROLLING, ResourceGroup, members_of
from orchestration.resources.nested import group_of
from orchestration.resources.properties import MAP, WHOLE, Property, read_properties
from orchestration.resources.resource_type import Job, Kind
from orchestration.template.design import Given

CHANGE, EXACT, PERCENT = "change_in_capacity", "exact_capacity", "percent_change_in_capacity"


class AutoScalingGroup(ResourceGroup):
    """OS::Heat::AutoScalingGroup."""

    type = "OS::Heat::AutoScalingGroup"
    about = "Resources that are alike, as many as signals ask for."
    properties: Mapping[str, Property] = {
        "resource": Property(type=MAP, is_required=True, is_updatable=True, about="What they are."),
        "min_size": Property(type=WHOLE, is_required=True, is_updatable=True, about="At least."),
        "max_size": Property(type=WHOLE, is_required=True, is_updatable=True, about="At most."),
        "desired_capacity": Property(type=WHOLE, is_updatable=True, about="How many at first."),
        "cooldown": Property(
            type=WHOLE, default=0, is_updatable=True, about="Seconds between two changes."
        ),
        "rolling_updates": ROLLING,
    }
    update_policy: Mapping[str, Property] = {}
    attributes: Mapping[str, str] = {
        "refs": "What stands for each.",
        "refs_map": "The same, by their names.",
        "outputs": "An attribute of each, by their names.",
        "outputs_list": "An attribute of each.",
        "current_size": "How many there are.",
    }

    def size(self, job: Job, present: int | None = None) -> int:
        """Return how many members there are to be."""
        asked, desired = job.memory.get("size", present), job["desired_capacity"]
        is_new = job.former and "desired_capacity" in self.changes(job.former, job.properties)
        if desired is not None and (asked is None or is_new):  # it counts more than old signals
            asked = desired
        return self.clamped(job, job["min_size"] if asked is None else int(asked))

    def clamped(self, job: Job, size: int) -> int:
        """Return the size nearest to one that the group may have.

        Raises:
            InvalidError: it may have none.
        """
        if not 0 <= job["min_size"] <= job["max_size"] <= COUNT_MAX:
            raise InvalidError(f"Sizes must be in order, from 0 to {COUNT_MAX}.")
        return int(max(job["min_size"], min(size, job["max_size"])))

    async def membership(self, job: Job) -> dict[str, Any]:
        """Return the size and the members. As in Heat, the oldest leave first."""
        names = job.memory.get("members")
        if names is None:
            present = members_of(await job.children.given(job.id)) if job.id else {}
            names = sorted(present, key=int)
        size = self.size(job, len(names) if job.id else None)
        first = int(names[-1]) + 1 if names else 0
        added = [str(first + place) for place in range(size - len(names))]
        return {"size": size, "members": [*names[max(0, len(names) - size) :], *added]}

    def stack_of(self, job: Job, names: list[str]) -> Given:
        """Return a nested stack of members with the template's definition."""
        return group_of(job, names, job["resource"], "%index%")

    def rolling_policy(self, job: Job) -> Mapping[str, Any] | None:
        """Return how members are updated in batches; None if all are updated at once."""
        written = job["rolling_updates"]  # earlier releases stored it without the defaults
        return None if written is None else read_properties(ROLLING.members, written)

    async def signal(self, job: Job, told: Mapping[str, Any]) -> None:
        """Grow or shrink, unless that has just happened.

        Raises:
            ConflictError: the group is still changing.
        """
        now_s = job.now_s()
        if now_s - job.memory.get("changed_s", 0.0) < max(job["cooldown"], told.get("cooldown", 0)):
            return
        child = await job.children.look(job.id)
        if child is None or child.status == "IN_PROGRESS" or job.memory.get("batches"):
            raise ConflictError(f"The group {job.name} is still changing.")
        size = self.clamped(job, adjusted(self.size(job), told))
        if size != self.size(job):
            await job.note(size=size, changed_s=now_s)
            await job.note(**await self.membership(job))
            await job.children.update(job.id, await self.given_for(job))

    def attribute(self, attributes: Mapping[str, Any], name: str) -> Any:
        """Return an attribute of the group, of one member, or of each."""
        if name == "current_size":
            return len(attributes.get("refs", ()))
        if name == "outputs_list":
            every = super().attribute(attributes, "attributes")
            return {attribute: list(of_each.values()) for attribute, of_each in every.items()}
        return super().attribute(attributes, "attributes" if name == "outputs" else name)


def adjusted(size: int, told: Mapping[str, Any]) -> int:
    """Return the size that a policy asks for, given the present one.

    Raises:
        InvalidError: it asks for none.
    """
    by = told.get("adjustment")
    if not isinstance(by, int | float):
        raise InvalidError("A group is changed by the signals of its scaling policies.")
    match told.get("adjustment_type", CHANGE):
        case "exact_capacity":
            return int(by)
        case "percent_change_in_capacity":
            exact = size * by / 100
            step = max(1, math.floor(abs(exact)), int(told.get("min_adjustment_step") or 0))
            return size + int(math.copysign(step, by)) if by else size
        case _:
            return size + int(by)


class ScalingPolicy(Kind):
    """OS::Heat::ScalingPolicy."""

    type = "OS::Heat::ScalingPolicy"
    about = "Lets a group grow or shrink when it is signalled."
    properties: Mapping[str, Property] = {
        "auto_scaling_group_id": Property(is_required=True, about="The group."),
        "adjustment_type": Property(
            is_required=True, is_updatable=True, choices=(CHANGE, EXACT, PERCENT)
        ),
        "scaling_adjustment": Property(
            type=WHOLE, is_required=True, is_updatable=True, about="By how much."
        ),
        "min_adjustment_step": Property(type=WHOLE, is_updatable=True, about="At least."),
        "cooldown": Property(
            type=WHOLE, default=0, is_updatable=True, about="Seconds between two changes."
        ),
    }
    attributes: Mapping[str, str] = {
        "alarm_url": "The URL to signal, for alarms. Whoever knows it may.",
        "signal_url": "The same.",
    }

    async def create(self, job: Job) -> str:
        """Do nothing: what it asks for is in its properties."""
        return job.full_name

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return where to send signals."""
        url = job.signal_url()
        return {"alarm_url": url, "signal_url": url}

    async def signal(self, job: Job, told: Mapping[str, Any]) -> None:
        """Have the group change, unless an alarm tells that all is well."""
        if told.get("current", told.get("state", "alarm")) != "alarm":
            return
        adjustment = {
            "adjustment": job["scaling_adjustment"],
            "adjustment_type": job["adjustment_type"],
            "min_adjustment_step": job["min_adjustment_step"],
            "cooldown": job["cooldown"],
        }
        await job.pass_on(job["auto_scaling_group_id"], adjustment)


KINDS: Final = (AutoScalingGroup, ScalingPolicy)
