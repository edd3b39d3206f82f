"""Nested stacks delete nothing before the update of the top-level stack has succeeded."""

import pytest

from atoll.failures import ConflictError
from orchestration.engine.store import StoreClient
from orchestration.resources.heat import RandomString
from orchestration.resources.resource_type import StoreAnswer
from tests.orchestration.realm import ThingType
from tests.orchestration.stack_driver import Stack, hot, resource, volumes

pytestmark = pytest.mark.slow
BROKEN = {**resource("OS::Heat::TestResource", fail=True), "depends_on": "inner"}


def nested(resources):
    return resource("OS::Heat::Stack", template=str(hot(resources)))


@pytest.mark.long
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


@pytest.mark.long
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


def words(salt):
    return {"word": resource("OS::Heat::RandomString", salt=salt)}


@pytest.mark.long
async def test_a_rollback_does_not_read_an_overwritten_template(alone, monkeypatch):
    async def download(*_):
        return StoreAnswer(200, {}, str(hot(words(salt))).encode())

    monkeypatch.setattr(StoreClient, "s3", download)
    outer = {"inner": resource("AWS::CloudFormation::Stack", TemplateURL="http://store/b/t")}
    salt = "x"
    stack = await Stack.create(alone.tenant, hot(outer))
    before, salt = await stack.ids(), "y"
    failing = hot({**outer, "broken": BROKEN})
    await stack.update(failing, "ROLLBACK_COMPLETE", disable_rollback=False)
    assert await stack.ids() == before


@pytest.mark.long
async def test_a_failed_cleanup_is_not_rolled_back_and_is_retried(alone, monkeypatch):
    async def refuse(*_):
        raise ConflictError("it is in use")

    stack = await Stack.create(alone.tenant, hot({"inner": nested(words("x"))}))
    changed = hot({"inner": nested(words("y"))})
    with monkeypatch.context() as patch:
        patch.setattr(RandomString, "delete", refuse)
        await stack.update(changed, "UPDATE_FAILED", disable_rollback=False)
    assert "it is in use" in (await alone.tenant.show(stack.path))["stack_status_reason"]
    await stack.update(changed)
    assert [one["resource_status"] for one in await stack.events()].count("DELETE_COMPLETE") == 1


@pytest.mark.parametrize("cause", ["collision", "batches"])
async def test_a_rollback_that_lost_data_says_so(alone, realm, monkeypatch, cause):
    def tree(color):
        thing = resource("Test::Thing", color=color)
        policy = {"rolling_update": {"max_batch_size": 1}} if cause == "batches" else {}
        group = resource("OS::Heat::ResourceGroup", resource_def=thing)
        return {"inner": group | {"update_policy": policy}}

    monkeypatch.setattr(ThingType, "collides", lambda *_: cause == "collision")
    stack = await Stack.create(alone.tenant, hot(tree("red")))
    failing = hot({**tree("blue"), "broken": BROKEN})
    await stack.update(failing, "ROLLBACK_FAILED", disable_rollback=False)
    reason = (await alone.tenant.show(stack.path))["stack_status_reason"]
    assert "inner/0, which the rollback created again without the former data" in reason
    assert [thing.color for thing in realm.things.values()] == ["red"]
    await stack.update(hot(tree("red")))
    assert realm.made == 3
