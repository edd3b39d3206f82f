"""Restoring older tables revives no revoked access, destroys nothing, and reports what differs."""

import os
import re
import shutil
import sqlite3
from contextlib import asynccontextmanager, closing, nullcontext

import pytest
import trio
from sqlalchemy import text

from atoll.config import Config
from atoll.control.backups import restore as command
from atoll.control.backups.merging import format_report, merge_tables
from atoll.control.commit_log import CommitLog
from atoll.control.commit_log.lineage import read_lineage
from atoll.control.epoch import renew
from atoll.restoration import Fate
from atoll.sql import DatabaseSettings
from atoll.sql.snapshot import take_snapshot
from atoll.sql.transaction import SYSTEM
from atoll.times import parse_datetime
from atoll.world import real_world
from atoll.world.ownership import FALLBACK_ID, take_over
from compute.agent.agent import Agent as GuestAgent
from compute.agent.listener import HostListener
from compute.agent.sync import DesiredState
from compute.service.hosts import drift
from orchestration.declaration import SERVICE as ORCHESTRATION
from tests.compute.nova import no_tap
from tests.compute.simulated_driver import SimulatedDriver as Guests
from tests.identity.identity_cloud import Person, accounts_of, engine_in_memory, open_cloud
from tests.identity.test_following import OtherMachine
from tests.orchestration.heat_cloud import SERVICES, _image, heat_cloud
from tests.volume.simulated_driver import SimulatedDriver as Disks
from volume.agent.agent import Agent as DiskAgent
from volume.service import backends, live_migration
from volume.service import restoration as volume_restoration

pytestmark = pytest.mark.slow

DEMO = {"project": {"id": "demo"}}
PREFIXES = {"compute": "/v2.1", "volume": "/v3/demo", "network": "/v2.0", "image": "/v2"}


def copy(data, name):
    (data / name / "sql").mkdir(parents=True)
    take_snapshot(sorted((data / "sql").glob("*.sqlite")), data / name / "sql")


async def restore(data, name, **options):
    """Do to the tables of a stopped cloud what `atoll control restore --at` does."""
    world, staged = real_world(), data / "staged"
    shutil.copytree(data / name, staged, dirs_exist_ok=True)
    report = await merge_tables(world, data, staged, data, **options)
    await renew(
        DatabaseSettings(), staged, world, "a test", above=2**32 + len(list(data.iterdir()))
    )
    (data / "sql").rename(data / f"sql.{len(list(data.iterdir()))}")
    (staged / "sql").rename(data / "sql")
    assert all(one.id in "\n".join(format_report(report)) for one in report)
    return {one.id: one.fate for one in report}


async def log_in(cloud, name, secret="old", scope=DEMO):  # noqa: S107
    user = {"name": name, "domain": {"id": "default"}, "password": secret}
    return (await cloud.log_in(scope, password={"user": user})).status


class Access:
    """One user for each way to revoke access."""

    NAMES = ("deleted", "disabled", "changed", "ungranted", "expelled", "kept")

    async def grant(self, cloud):
        admin = cloud.admin
        self.role = (await admin.get("/v3/roles?name=member"))["roles"][0]["id"]
        self.group = (await admin.make("/v3/groups", "group", name="staff"))["id"]
        await admin.do("PUT", f"/v3/projects/demo/groups/{self.group}/roles/{self.role}")
        self.ids, self.tokens, self.keys = {}, {}, {}
        for name in self.NAMES:
            id_ = (await admin.make("/v3/users", "user", name=name, password="old"))["id"]
            self.ids[name] = id_
            await admin.do("PUT", self.link(name))
            self.tokens[name] = (await cloud.person(name, "old", DEMO)).token
            self.keys[name] = await self.new_key(cloud, id_)
        user, id_ = await cloud.person("kept", "old", DEMO), self.ids["kept"]
        self.tokens["revoked"], self.keys["removed"] = user.token, await self.new_key(cloud, id_)
        self.applications = f"/v3/users/{id_}/application_credentials"
        self.application = await user.make(self.applications, "application_credential", name="ci")
        trust = {"trustor_user_id": id_, "trustee_user_id": id_, "impersonation": True}
        trust |= {"project_id": "demo", "roles": [{"id": self.role}]}
        self.trust = (await user.make("/v3/OS-TRUST/trusts", "trust", **trust))["id"]
        self.project = (await admin.make("/v3/projects", "project", name="closed"))["id"]

    def link(self, name):
        if name == "expelled":
            return f"/v3/groups/{self.group}/users/{self.ids[name]}"
        return f"/v3/projects/demo/users/{self.ids[name]}/roles/{self.role}"

    async def new_key(self, cloud, user_id):
        path = f"/v3/users/{user_id}/credentials/OS-EC2"
        answer = await cloud.admin.do("POST", path, {"tenant_id": "demo"}, 201)
        return answer.json["credential"]["access"]

    async def revoke(self, cloud):
        admin, users = cloud.admin, {name: f"/v3/users/{id_}" for name, id_ in self.ids.items()}
        cloud.clock.ahead_s += 2
        await admin.do("PATCH", users["disabled"], {"user": {"enabled": False}}, 200)
        await admin.do("PATCH", users["changed"], {"user": {"password": "new"}}, 200)
        await admin.ask(
            "DELETE", "/v3/auth/tokens", None, {"X-Subject-Token": self.tokens["revoked"]}
        )
        for path in (
            users["deleted"],
            self.link("ungranted"),
            self.link("expelled"),
            f"{users['kept']}/credentials/OS-EC2/{self.keys['removed']}",
            f"{self.applications}/{self.application['id']}",
            f"/v3/OS-TRUST/trusts/{self.trust}",
            f"/v3/projects/{self.project}",
        ):
            await admin.do("DELETE", path)

    async def working(self, cloud, workers):
        """Return everything that is accepted, by the API or by storage workers."""
        cloud.clock.ahead_s += 4  # past the caches of workers
        secret = {name: self.application[name] for name in ("id", "secret")}
        trust = {"OS-TRUST:trust": {"id": self.trust}}
        results = {
            "application": (await cloud.log_in(application_credential=secret)).status == 201,
            "trust": await log_in(cloud, "kept", scope=trust) == 201,
            "new password": await log_in(cloud, "changed", "new") == 201,
            "project": (await cloud.admin.ask("GET", f"/v3/projects/{self.project}")).status == 200,
        }
        for name in self.NAMES:
            results[f"password {name}"] = await log_in(cloud, name) == 201
        for name, token in self.tokens.items():
            answer = await Person(cloud.app, token).ask("GET", "/v3/auth/projects")
            results[f"token {name}"] = answer.status == 200
            results[f"store token {name}"] = await workers.identify(token)
        for name, key in self.keys.items():
            results[f"key {name}"] = await workers.find(key)
        return {name for name, result in results.items() if result}


async def test_revoked_access_stays_revoked(tmp_path):
    access = Access()
    async with open_cloud(tmp_path) as cloud:
        other = OtherMachine(tmp_path / "other", cloud)
        await access.grant(cloud)
        copy(tmp_path, "old")
        everything = await access.working(cloud, cloud.workers)
        assert len(everything) == 3 + 6 + 2 * 7 + 7
        await access.revoke(cloud)
        late = await cloud.admin.make("/v3/users", "user", name="late", password="old")
        expected = await access.working(cloud, cloud.workers)
        assert {name.split()[-1] for name in expected} == {"kept", "password", "changed"}
        await other.follow()
    report = await restore(tmp_path, "old")
    revoked = (access.ids["deleted"], access.ids["disabled"], access.trust, access.project)
    assert {report[id_] for id_ in revoked} == {Fate.REVOKED}
    assert report[late["id"]] == Fate.LOST
    async with open_cloud(tmp_path) as other.cloud:
        other.cloud.clock.ahead_s = cloud.clock.ahead_s  # or the new password is in the future
        await other.follow()
        assert not other.knows(late["id"])
        assert await access.working(other.cloud, other.cloud.workers) == expected
        assert await access.working(other.cloud, other.workers) == expected
    await restore(tmp_path, "old", revives_access=True)  # the same copy, so the same revision
    async with open_cloud(tmp_path) as other.cloud:
        await other.follow()
        assert other.knows(access.ids["deleted"])
        revived = await access.working(other.cloud, other.cloud.workers)
        assert everything - revived == {"token revoked", "store token revoked"}
    other.roster.close()


@pytest.mark.long
@pytest.mark.parametrize("is_older_than_the_driver", [False, True])
async def test_users_of_the_driver_kvs_stay_revoked(tmp_path, is_older_than_the_driver):
    async def working():
        async with open_cloud(tmp_path) as cloud:
            users = ({"id": id_, "password": "old"} for id_ in ids)
            return [(await cloud.log_in(password={"user": user})).status == 201 for user in users]

    async with open_cloud(tmp_path) as cloud:
        admin, ids = cloud.admin, []
        domain_id = (await admin.make("/v3/domains", "domain", name="firm"))["id"]
        copy(tmp_path, "first")
        config = {"config": {"identity": {"driver": "kvs"}}}
        await admin.do("PUT", f"/v3/domains/{domain_id}/config", config, 201)
        for name in ("kept", "deleted", "disabled", "changed"):
            fields = {"name": name, "password": "old", "domain_id": domain_id}
            ids.append((await admin.make("/v3/users", "user", **fields))["id"])
        copy(tmp_path, "second")
        await admin.do("DELETE", f"/v3/users/{ids[1]}")
        await admin.do("PATCH", f"/v3/users/{ids[2]}", {"user": {"enabled": False}}, 200)
        await admin.do("PATCH", f"/v3/users/{ids[3]}", {"user": {"password": "new"}}, 200)
        later = (await admin.make("/v3/domains", "domain", name="later"))["id"]
        await admin.do("PUT", f"/v3/domains/{later}/config", config, 201)
        fields = {"name": "orphan", "password": "old", "domain_id": later}
        ids.append((await admin.make("/v3/users", "user", **fields))["id"])
    await restore(tmp_path, "first" if is_older_than_the_driver else "second")
    assert await working() == [True, False, False, False, False]
    if not is_older_than_the_driver:
        await restore(tmp_path, "second", revives_access=True)
        assert await working() == [True, True, True, True, False]


class Site:
    """Two simulated hosts, which outlive the services."""

    def __init__(self, data):
        self.data, self.disks = data, Disks("store")
        self.hosts = {name: Guests(boot_s=0, answer_s=0.01) for name in ("one", "two")}

    @asynccontextmanager
    async def running(self):
        data, world = self.data, real_world()
        async with (
            open_cloud(data, **SERVICES, orchestration=ORCHESTRATION) as self.cloud,
            trio.open_nursery() as nursery,
        ):
            self.token = (await self.cloud.person("admin", self.cloud.passwords.admin, DEMO)).token
            self.compute = self.cloud.apps["compute"].state
            id_, bus = self.compute.cloud, self.cloud.apps["network"].state.bus
            for name, guests in self.hosts.items():
                desired = DesiredState(id_, bus, world.disk, data / f"guests-{name}")
                door = HostListener(world, str(data / f"door-{name}"))
                nursery.start_soon(GuestAgent(id_, name, guests, no_tap, desired, bus, door).run)
                disks = self.disks.on_another_host(), bus, world.disk, data / f"disks-{name}"
                store = accounts_of(self.cloud.engine)
                nursery.start_soon(DiskAgent(id_, name, *disks, store=store).run)
            with trio.fail_after(30):
                while len(await self.get("compute", "os-services")) < 2:
                    await trio.sleep(0.01)
                yield
            nursery.cancel_scope.cancel()

    async def call(self, service, method, path, body=None):
        answer = await Person(self.cloud.apps[service], self.token).ask(
            method, f"{PREFIXES[service]}/{path}", body
        )
        assert answer.status < 300, (method, path, answer)
        return next(iter(answer.json.values())) if answer.body else None

    async def get(self, service, path):
        return await self.call(service, "GET", path)

    async def create(self, service, kind, **attributes):
        id_ = (await self.call(service, "POST", f"{kind}s", {kind: attributes}))["id"]
        await self.idle()
        return id_

    async def server(self, image_id, network_id):
        return await self.create(
            "compute",
            "server",
            name="web",
            imageRef=image_id,
            flavorRef="1",
            networks=[{"uuid": network_id}],
            availability_zone="nova:one",
        )

    async def change(self, *request):
        await self.call(*request)
        await self.idle()

    async def idle(self):
        for name, table in (("compute", "saga"), ("volume", "disk_order")):
            await self.cloud.apps[name].state.until(
                lambda tx, table=table: not tx.column(text(f"SELECT 1 FROM {table}"))  # noqa: S608
            )

    async def reality(self):
        """Return the guests with their devices and starts, and the disks."""
        guests = {
            (id_, name): (guest.starts, set(guest.devices))
            for name, host in self.hosts.items()
            for id_, guest in (await host.find()).items()
        }
        return guests, set(await self.disks.find())


async def before_copy(site):
    ids = {"image": await _image(site.cloud, None), "old image": await _image(site.cloud, None)}
    for name in ("network", "old network"):
        ids[name] = await site.create("network", "network")
    subnet = {"network_id": ids["network"], "cidr": "10.9.0.0/24", "ip_version": 4}
    await site.create("network", "subnet", **subnet)
    ids["old port"] = await site.create("network", "port", network_id=ids["network"])
    for name in ("moved", "old server"):
        ids[name] = await site.server(ids["image"], ids["network"])
    for name in ("volume", "old volume"):
        ids[name] = await site.create("volume", "volume", size=1, name="before")
    ids["old snapshot"] = await site.create("volume", "snapshot", volume_id=ids["volume"])
    return ids


async def after_copy(site, ids):
    moved = f"servers/{ids['moved']}"
    ids["new image"] = await _image(site.cloud, None)
    ids["new network"] = await site.create("network", "network")
    ids["new server"] = await site.server(ids["image"], ids["network"])
    for name in ("new volume", "attached"):
        ids[name] = await site.create("volume", "volume", size=1)
    ids["new snapshot"] = await site.create("volume", "snapshot", volume_id=ids["volume"])
    for name in ("new port", "plugged"):
        ids[name] = await site.create("network", "port", network_id=ids["network"])
    move = {"host": "two", "block_migration": False, "disk_over_commit": False}
    for path, body in (
        ("action", {"rebuild": {"imageRef": ids["image"], "name": "renamed"}}),
        ("action", {"os-migrateLive": move}),
        ("os-volume_attachments", {"volumeAttachment": {"volumeId": ids["attached"]}}),
        ("os-interface", {"interfaceAttachment": {"port_id": ids["plugged"]}}),
    ):
        await site.change("compute", "POST", f"{moved}/{path}", body)
    extend = {"os-extend": {"new_size": 2}}
    await site.change("volume", "POST", f"volumes/{ids['volume']}/action", extend)
    for service, kind in (
        *(("compute", "server"), ("volume", "volume"), ("volume", "snapshot")),
        *(("image", "image"), ("network", "network"), ("network", "port")),
    ):
        await site.change(service, "DELETE", f"{kind}s/{ids[f'old {kind}']}")


async def test_resources_are_reported_and_none_is_destroyed(tmp_path, monkeypatch):
    async def stored_disks(_restoration):
        return set(await site.disks.find())

    monkeypatch.setattr(volume_restoration, "stored_disks", stored_disks)
    site = Site(tmp_path)
    async with site.running():
        ids = await before_copy(site)
        copy(tmp_path, "old")
        await after_copy(site, ids)
        reality = await site.reality()
    copy(tmp_path, "new")
    report = await restore(tmp_path, "old")
    assert {name: report[id_] for name, id_ in ids.items() if id_ in report} == {
        **{
            f"old {kind}": Fate.TABLES
            for kind in ("server", "volume", "snapshot", "network", "port")
        },
        **{f"new {kind}": Fate.HOSTS for kind in ("server", "network", "port")},
        **{f"new {kind}": Fate.STORE for kind in ("volume", "snapshot", "image")},
        "old image": Fate.LOST,
    }
    async with site.running():
        await site.compute.until(
            lambda tx: [one.kind for one in drift.find(tx)] == ["unknown guest"]
        )
        await check_views(site, ids)
        await site.change("compute", "DELETE", f"servers/{ids['old server']}")
        await site.change("volume", "DELETE", f"volumes/{ids['old volume']}")
        await site.change("volume", "DELETE", f"snapshots/{ids['old snapshot']}")
        assert await site.reality() == reality
    await restore(tmp_path, "new")  # undoes the first restore
    async with site.running():
        assert (await site.get("volume", f"volumes/{ids['new volume']}"))["status"] == "available"
        assert (await site.get("compute", f"servers/{ids['new server']}"))["status"] == "ACTIVE"
        assert await site.compute.read(SYSTEM, lambda tx: list(drift.find(tx))) == []
        assert await site.reality() == reality
        for name in ("moved", "new server"):
            await site.change("compute", "DELETE", f"servers/{ids[name]}")
        assert (await site.reality())[0] == {}


async def test_a_copy_from_amid_a_migration_leaves_the_disk_with_its_volume(tmp_path, monkeypatch):
    async def stored_disks(_restoration):
        return set(await site.disks.find())

    async def copy_and_swap(*arguments):
        copy(tmp_path, "old")
        await swap(*arguments)

    monkeypatch.setattr(volume_restoration, "stored_disks", stored_disks)
    site, local = Site(tmp_path), Disks("local", is_shared=False)
    async with site.running(), trio.open_nursery() as nursery:
        volumes = site.cloud.apps["volume"].state
        parts = site.compute.cloud, "one", local, volumes.bus, real_world().disk, tmp_path / "local"
        nursery.start_soon(DiskAgent(*parts, store=accounts_of(site.cloud.engine)).run)
        await volumes.until(lambda tx: len(backends.by_name(tx)) == 3)
        for name in ("local", "store"):
            body = {"volume_type": {"name": name, "extra_specs": {"volume_backend_name": name}}}
            await site.call("volume", "POST", "types", body)
        volume_id = await site.create("volume", "volume", size=1, volume_type="local")
        action = f"volumes/{volume_id}/action"
        await site.call("volume", "POST", action, {"os-set_bootable": {"bootable": True}})
        root = {"source_type": "volume", "uuid": volume_id, "boot_index": 0}
        await site.create(
            "compute", "server", name="web", flavorRef="1", block_device_mapping_v2=[root]
        )
        swap, volumes.swap = volumes.swap, copy_and_swap
        retype = {"new_type": "store", "migration_policy": "on-demand"}
        await site.change("volume", "POST", action, {"os-retype": retype})
        (disk_id,) = await site.disks.find()
        nursery.cancel_scope.cancel()
    await restore(tmp_path, "old")
    async with site.running():
        volumes = site.cloud.apps["volume"].state
        await volumes.write(SYSTEM, lambda tx: live_migration.abort(tx, disk_id, "It expired."))
        await site.idle()
        assert set(await site.disks.find()) == {disk_id}


@pytest.mark.long
async def test_encrypted_disks_keep_their_type(tmp_path, monkeypatch):
    async def stored_disks(_restoration):
        return set(await site.disks.find())

    async def create_type(name):
        return (await site.call("volume", "POST", "types", {"volume_type": {"name": name}}))["id"]

    monkeypatch.setattr(volume_restoration, "stored_disks", stored_disks)
    async with (site := Site(tmp_path)).running():
        site.cloud.apps["volume"].state.can_encrypt = lambda: True
        changed, replaced = await create_type("changed"), await create_type("replaced")
        old = await site.create("volume", "volume", size=1)
        action = f"volumes/{old}/action"
        await site.call("volume", "POST", action, {"os-set_bootable": {"bootable": True}})
        root = {"source_type": "volume", "uuid": old, "boot_index": 0}
        server = await site.create(
            "compute", "server", name="web", flavorRef="1", block_device_mapping_v2=[root]
        )
        copy(tmp_path, "old")
        await site.call("volume", "DELETE", f"types/{replaced}")
        for type_id in (changed, await create_type("replaced")):
            body = {"encryption": {"provider": "luks"}}
            await site.call("volume", "POST", f"types/{type_id}/encryption", body)
        retype = {"new_type": "changed", "migration_policy": "on-demand"}
        await site.change("volume", "POST", action, {"os-retype": retype})
        new = await site.create("volume", "volume", size=1, volume_type="replaced")
        attachment = {"volumeAttachment": {"volumeId": new}}
        await site.change("compute", "POST", f"servers/{server}/os-volume_attachments", attachment)
        assert [disk.is_encrypted for disk in site.disks.disks.values()] == [True, True]
    await restore(tmp_path, "old")
    async with site.running():
        for volume_id in (old, new):
            assert (await site.get("volume", f"volumes/{volume_id}"))["encrypted"]


async def check_views(site, ids):
    moved = await site.get("compute", f"servers/{ids['moved']}")
    assert (moved["name"], moved["status"], moved["OS-EXT-SRV-ATTR:host"]) == (
        "web",
        "ACTIVE",
        "two",
    )
    ports = await site.get("network", f"ports?device_id={ids['moved']}")
    assert [port["binding:host_id"] for port in ports] == ["two", "two"]
    assert (await site.get("compute", f"servers/{ids['old server']}"))["status"] == "ERROR"
    volumes = await site.get("volume", "volumes/detail")
    (root,) = (one for one in volumes if one["id"] not in ids.values())
    assert [one["server_id"] for one in root["attachments"]] == [ids["new server"]]
    assert {one["id"]: (one["status"], one["size"]) for one in volumes} == {
        ids["volume"]: ("available", 2),
        ids["old volume"]: ("error", 1),
        ids["attached"]: ("in-use", 1),
        root["id"]: ("in-use", 1),
    }
    assert [one["status"] for one in await site.get("volume", "snapshots")] == ["error"]
    images = (await site.cloud.admin_of("image").get("/v2/images?name=small"))["images"]
    statuses = {ids["image"]: "active", ids["new image"]: "deactivated"}
    assert {one["id"]: one["status"] for one in images} == statuses


async def test_a_stack_action_of_the_past_is_not_resumed(tmp_path):
    handle = {"type": "OS::Heat::WaitConditionHandle"}
    wait = {"handle": {"get_resource": "handle"}, "timeout": 600}
    resources = {"handle": handle, "wait": {"type": "OS::Heat::WaitCondition", "properties": wait}}
    async with heat_cloud(tmp_path, has_hosts=False) as heat:
        template = {"heat_template_version": "2018-08-31", "resources": resources}
        path = await heat.tenant.create("app", template)
        copy(tmp_path, "old")
    assert await restore(tmp_path, "old") == {path.rpartition("/")[2]: Fate.CHANGED}
    async with heat_cloud(tmp_path, has_hosts=False) as heat:
        assert (await heat.tenant.show(path))["stack_status"] == "CREATE_FAILED"
        await heat.tenant.do("DELETE", path, None, 204)
        await heat.tenant.becomes(path, "DELETE_COMPLETE")


@pytest.mark.sample(is_logged=[True])
@pytest.mark.parametrize("is_logged", [False, True])
async def test_the_command_restores_and_can_be_undone(tmp_path, monkeypatch, is_logged):
    async def has_several_nodes(_store):
        return is_logged

    async def run(before, **options):
        lines.clear()
        await command.restore(site, before and parse_datetime(before), lines.append, **options)
        folder = tmp_path / "sql"
        if is_logged:
            folder = tmp_path / f"rebuilt{len(await repository.names())}"
            await log.rebuild(folder)
        with closing(sqlite3.connect(folder / "identity.sqlite")) as connection:
            return {name for (name,) in connection.execute("SELECT name FROM user")} - {
                "admin",
                "demo",
            }

    async with open_cloud(tmp_path) as cloud:
        deleted = await cloud.admin.make("/v3/users", "user", name="deleted")
        copy(tmp_path, "old")
        await cloud.admin.do("DELETE", f"/v3/users/{deleted['id']}")
        await cloud.admin.make("/v3/users", "user", name="late")
    monkeypatch.setattr(command, "_suspended", lambda _site: nullcontext())
    async with engine_in_memory() as engine:
        store, world, lines = accounts_of(engine), real_world(), []
        monkeypatch.setattr(type(store), "has_several_nodes", has_several_nodes)
        site = command.Site(world, tmp_path, Config(), store)
        repository, log = site.repository(), CommitLog(store, site.config, tmp_path, world)
        epoch = read_lineage(tmp_path / "sql").epoch
        old = await repository.add(tmp_path / "old" / "sql", epoch, None)
        at = command.format_copy_time(old.time_ms)
        await trio.sleep(1)
        await log.publish(tmp_path / "sql", epoch)
        assert await run(None) == {"late"}
        assert await run(at) == set()
        assert not [line for line in lines if "warning" in line]
        (undo,) = re.findall(r"--at (\S+) --revive", (tmp_path / command.REPORT).read_text())
        assert await run(undo, revives_access=True) == {"late"}


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
async def test_tables_that_root_restores_belong_to_the_clouds_user(tmp_path, monkeypatch):
    async def has_several_nodes(_store):
        return False

    async with open_cloud(tmp_path):
        take_over(tmp_path, FALLBACK_ID, FALLBACK_ID)
    monkeypatch.setattr(command, "_suspended", lambda _site: nullcontext())
    async with engine_in_memory() as engine:
        store = accounts_of(engine)
        monkeypatch.setattr(type(store), "has_several_nodes", has_several_nodes)
        await command.restore(command.Site(real_world(), tmp_path, Config(), store), None, print)
    assert {file.stat().st_uid for file in (tmp_path / "sql").iterdir()} == {FALLBACK_ID}
