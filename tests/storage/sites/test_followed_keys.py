"""A standby follows its primary's IAM data without harming the accounts that it does not follow."""

import pytest

from atoll.features import FixedFeatures
from storage.model.features import INSTANCE_PROFILES
from storage.s3.iam.store import DirectoryStore
from tests.distinct import distinct_bytes
from tests.storage.s3.iam.iam_harness import iam_of, make_user, policy
from tests.storage.s3.s3_harness import Client
from tests.storage.sites import test_standby

sites = test_standby.sites

ACCOUNT = "AUTH_test"
ALLOW_ALL = policy("Allow", "s3:*")


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_the_key_of_an_account_that_is_not_followed_stays(sites, is_deleted, autojump_clock):
    """The primary creates a key with the same id, and perhaps deletes it again."""
    (a, b), body = sites, distinct_bytes(100)
    await b.follow(a, ACCOUNT)
    owner = b.s3.clients["other:admin"]
    await owner.call("CreateBucket", Bucket="own")
    await owner.call("PutObject", Bucket="own", Key="key", Body=body)
    user = await make_user(iam_of(owner), "app", ALLOW_ALL)
    directories = DirectoryStore(a.store)
    await directories.add_key(user.access_key, ACCOUNT)
    assert not await b.is_complete(8)
    assert "AUTH_other of this site has a key with this id" in b.duty.lag().problem
    if is_deleted:
        await directories.remove_key(user.access_key)
        await b.catch_up()
    assert (await user.request("GET", "/own/key")).body == body


async def test_a_directory_waits_until_all_nodes_can_read_it(sites, autojump_clock):
    (a, b), body = sites, distinct_bytes(100)
    await a.put("key", body)
    iam = iam_of(a.s3.clients["test:tester"])
    user = await make_user(iam, "app", ALLOW_ALL)
    await b.follow(a)
    b.store.features = FixedFeatures([INSTANCE_PROFILES])
    await iam.call("CreateInstanceProfile", InstanceProfileName="web")
    assert not await b.is_complete(5)
    assert not (await DirectoryStore(b.store).get(ACCOUNT)).directory.instance_profiles
    copy = Client(b.s3, user.access_key, user.secret)
    assert (await copy.request("GET", "/photos/key")).body == body
    b.store.features = FixedFeatures()
    await b.catch_up()
    assert list((await DirectoryStore(b.store).get(ACCOUNT)).directory.instance_profiles) == ["web"]
