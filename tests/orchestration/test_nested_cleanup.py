"""Nested stacks delete nothing before the update of the top-level stack has succeeded."""

import pytest

from tests.orchestration.stack_driver import Stack, hot, resource, volumes

pytestmark = pytest.mark.slow
BROKEN = {**resource("OS::Heat::RandomString", length=0), "depends_on": "inner"}


def nested(resources):
    return resource("OS::Heat::Stack", template=str(hot(resources)))


async def test_a_rollback_restores_the_volumes_of_nested_stacks(heat):
    def tree(count, **more):
        volume = resource("OS::Cinder::Volume", size=1, **more)
        group = resource("OS::Heat::ResourceGroup", count=count, resource_def=volume)
        return {"inner": nested({"volume": volume, "group": group})}

    stack = await Stack.create(heat.tenant, hot(tree(2)))
    before, changed = set(await volumes(heat.tenant)), tree(1, image="small")
    failing = hot({**changed, "broken": BROKEN})
    await stack.update(failing, "ROLLBACK_COMPLETE", disable_rollback=False)
    assert set(await volumes(heat.tenant)) == before

    await stack.update(failing, "UPDATE_FAILED", disable_rollback=True)
    assert set(await volumes(heat.tenant)) > before
    await stack.update(hot(changed))
    after = set(await volumes(heat.tenant))
    assert (len(after), after & before) == (2, set())


async def test_dependents_are_deleted_first_across_stacks(alone):
    def tree(salt):
        def word(*needs):
            return {**resource("OS::Heat::RandomString", salt=salt), "depends_on": list(needs)}

        first, last = nested({"b": word()}), nested({"d": word()})
        first["depends_on"], last["depends_on"] = "a", "c"
        return hot({"a": word(), "first": first, "c": word("first"), "last": last})

    stack = await Stack.create(alone.tenant, tree("x"))
    await stack.update(tree("y"))
    deleted = [one for one in await stack.events() if one["resource_status"] == "DELETE_COMPLETE"]
    assert [one["resource_name"] for one in deleted] == ["d", "c", "b", "a"]
