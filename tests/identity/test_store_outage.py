"""While a lone node's store is down, users sign in, and no change is acknowledged."""

from atoll.cluster import create_cluster, write_cluster
from atoll.failures import UnavailableError
from atoll.world import real_world
from identity.credentials.sign_in_codes import SignInCodes
from identity.facade import Delegation
from tests.identity.identity_cloud import open_cloud
from tests.identity.test_single_sign_on import SETTINGS, Federation, connect


async def fail():
    raise UnavailableError("The store is down.")


async def test_logins_and_existing_keys_need_no_store(tmp_path, tmp_path_factory, nursery):
    world, node = real_world(), tmp_path_factory.mktemp("node")
    write_cluster(world.disk, node, create_cluster(world))
    async with open_cloud(tmp_path, SETTINGS) as cloud:
        identity, sso = cloud.identity, Federation(cloud, await connect(cloud, nursery))
        delegation = Delegation((await sso.user())["id"], "demo", "", "")
        key = await identity.access_key(delegation)
        identity.save, identity.sign_in_codes = fail, SignInCodes(node, world)
        await sso.user()
        code = {"code": identity.sign_in_codes.create_signed()}
        assert (await cloud.log_in(None, sign_in_code=code)).status == 201
        assert await identity.access_key(delegation) == key


async def test_the_deletion_of_a_project_is_not_acknowledged(cloud):
    project = await cloud.admin.make("/v3/projects", "project", name="doomed")
    cloud.identity.save = fail
    assert (await cloud.admin.ask("DELETE", f"/v3/projects/{project['id']}")).status == 503
