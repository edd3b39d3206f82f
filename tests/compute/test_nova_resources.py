"""Flavors, key pairs, groups, limits and hosts, as Nova's clients know them."""

import re
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from pydantic import ValidationError

from compute.api.servers import listing
from compute.api.servers.bodies import ServerChanges
from compute.service.key_pairs import generate
from tests.atoll.web.asgi_client import ask
from tests.compute.nova import Nova, nova


@pytest.fixture
async def cloud(tmp_path: Path) -> AsyncIterator[Nova]:
    async with nova(tmp_path) as cloud:
        yield cloud


async def test_a_new_cloud_has_flavors_and_one_without_keeps_none(tmp_path: Path) -> None:
    async with nova(tmp_path) as cloud:
        names = [flavor["name"] for flavor in await cloud.alice.get("flavors")]
        assert names[:2] == ["m1.tiny", "m1.small"]
        for flavor in await cloud.admin.get("flavors"):
            await cloud.admin.do("DELETE", f"flavors/{flavor['id']}")
    async with nova(tmp_path) as cloud:
        assert await cloud.alice.get("flavors") == []


async def test_flavors(cloud: Nova) -> None:
    asked = {"name": "big", "ram": "64", "vcpus": 2, "disk": 0, "os-flavor-access:is_public": False}
    made = (await cloud.admin.do("POST", "flavors", {"flavor": asked}, 200))["flavor"]
    assert (made["ram"], made["swap"], made["OS-FLV-EXT-DATA:ephemeral"]) == (64, "", 0)
    where = f"flavors/{made['id']}"
    await cloud.alice.refused(404, "GET", where)
    access = {"addTenantAccess": {"tenant": "alice"}}
    shown = await cloud.admin.do("POST", f"{where}/action", access, 200)
    assert shown["flavor_access"] == [{"flavor_id": made["id"], "tenant_id": "alice"}]
    assert await cloud.alice.get(where) == made
    assert "already exists" in await cloud.admin.refused(409, "POST", "flavors", {"flavor": asked})
    await cloud.alice.refused(403, "POST", "flavors", {"flavor": asked})
    specs = {"extra_specs": {"hw:x": "1"}}
    assert await cloud.admin.do("POST", f"{where}/os-extra_specs", specs, 200) == specs
    assert await cloud.alice.get(f"{where}/os-extra_specs") == {"hw:x": "1"}
    at_least = [one["ram"] for one in await cloud.alice.get("flavors/detail?minRam=8000")]
    assert at_least == [8192, 16384]
    for wrong in ({"vcpus": 0}, {"ram": -1}, {"id": "a/b"}, {"name": "x" * 256}, {"disk": None}):
        await cloud.admin.refused(400, "POST", "flavors", {"flavor": {**asked, **wrong}})


@pytest.mark.process
async def test_a_key_pair_that_is_made_opens_what_its_public_half_locks(
    cloud: Nova, tmp_path: Path
) -> None:
    body = {"keypair": {"name": "mine"}}
    made = (await cloud.alice.do("POST", "os-keypairs", body, 200))["keypair"]
    (tmp_path / "key").write_text(made["private_key"])
    (tmp_path / "key").chmod(0o600)
    told = subprocess.run(
        ["ssh-keygen", "-y", "-f", tmp_path / "key"], capture_output=True, text=True, check=True
    )
    assert made["public_key"].startswith(told.stdout.strip())
    md5 = subprocess.run(
        ["ssh-keygen", "-l", "-E", "md5", "-f", tmp_path / "key"],
        capture_output=True,
        text=True,
        check=True,
    )
    assert f"MD5:{made['fingerprint']}" in md5.stdout
    assert "private_key" not in await cloud.alice.get("os-keypairs/mine")
    assert "already exists" in await cloud.alice.refused(409, "POST", "os-keypairs", body)
    await cloud.bob.refused(404, "GET", "os-keypairs/mine")
    for key in (
        "",
        "ssh-rsa",
        "ssh-rsa AAAA",
        "ssh-rsa !!",
        "ssh-ed25519 AAAAB3NzaC1yc2EAAAADAQAB",
    ):
        wrong = {"keypair": {"name": "other", "public_key": key}}
        await cloud.alice.refused(400, "POST", "os-keypairs", wrong)
    await cloud.alice.do("DELETE", "os-keypairs/mine")
    assert await cloud.alice.get("os-keypairs") == []


@pytest.mark.process
async def test_public_keys_are_kept_as_guests_read_them(cloud: Nova, tmp_path: Path) -> None:
    async def kept(text: str) -> str:
        body = {"keypair": {"name": "mine", "public_key": text}}
        made = await cloud.alice.do("POST", "os-keypairs", body, 200)
        await cloud.alice.do("DELETE", "os-keypairs/mine")
        return made["keypair"]["public_key"]

    private, line = generate("ed25519")
    for text in (line, f"{line}\r\n", f"{line}\n{generate('ed25519')[1]}\n"):
        assert await kept(text) == text
    assert await kept(f"\ufeff# mine\r\n  {line}\r\n") == line
    (tmp_path / "key.pub").write_text(line)
    of_putty = subprocess.check_output(["ssh-keygen", "-e", "-f", tmp_path / "key.pub"], text=True)
    assert (await kept(of_putty)).split() == line.split()[:2]
    certificate = (await cloud.alice.get("os-certificates/root"))["data"]
    for kind, text, reason in (
        ("ssh", line[:52], "not a complete OpenSSH"),
        ("ssh", f"{line[:52]}\n{line[52:]}", "not a complete OpenSSH"),
        ("ssh", f"{line}\n{private}", "private key"),
        ("x509", certificate + private, "private key"),
        ("x509", line, "X.509"),
    ):
        body = {"keypair": {"name": "mine", "type": kind, "public_key": text}}
        assert reason in await cloud.alice.at("2.2").refused(400, "POST", "os-keypairs", body)


async def test_older_clients_write_other_paths(cloud: Nova) -> None:
    token = {"x-auth-token": '{"user_id": "u", "project_id": "p", "roles": ["reader"]}'}
    for root in ("/v2", f"/v2/{'a' * 32}", f"/v2.1/{'a' * 32}"):
        answer = await ask(cloud.app, "GET", f"{root}/flavors", headers=token)
        assert answer.json["flavors"] == await cloud.alice.get("flavors")
    assert (await ask(cloud.app, "GET", "/v2/")).json["version"]["id"] == "v2.0"


async def test_servers_of_a_group_stay_apart(cloud: Nova) -> None:
    await cloud.simulate("host1")
    await cloud.simulate("host2")
    group = {"server_group": {"name": "ha", "policies": ["anti-affinity"]}}
    group_id = (await cloud.alice.do("POST", "os-server-groups", group, 200))["server_group"]["id"]
    image, hints = cloud.shelf.new_image(), {"group": group_id}
    ids = []
    for _ in range(3):
        server = {"name": "web", "flavorRef": "42", "imageRef": image.id}
        body = {"server": server, "os:scheduler_hints": hints}
        ids.append((await cloud.alice.do("POST", "servers", body))["server"]["id"])
        await cloud.alice.becomes(ids[-1], "ACTIVE" if len(ids) < 3 else "ERROR")
    third = await cloud.alice.get(f"servers/{ids[2]}")
    assert "2 violate anti-affinity" in third["fault"]["message"]
    group = await cloud.alice.get(f"os-server-groups/{group_id}")
    assert sorted(group["members"]) == sorted(ids)
    await cloud.bob.refused(404, "GET", f"os-server-groups/{group_id}")


async def test_a_strangers_server_can_be_avoided_but_not_sought(cloud: Nova) -> None:
    await cloud.simulate()
    server = {"name": "web", "flavorRef": "42", "imageRef": cloud.shelf.new_image().id}
    bobs = await cloud.bob.create(**server)
    body = {"server": server, "os:scheduler_hints": {"same_host": bobs}}
    await cloud.alice.refused(400, "POST", "servers", body)
    body["os:scheduler_hints"] = {"different_host": bobs}
    made = (await cloud.alice.do("POST", "servers", body))["server"]
    assert "No valid host" in (await cloud.alice.becomes(made["id"], "ERROR"))["fault"]["message"]


async def test_limits_count_what_there_is(cloud: Nova) -> None:
    await cloud.simulate()
    server_id = await cloud.alice.create(imageRef=cloud.shelf.new_image().id)
    await cloud.alice.becomes(server_id, "ACTIVE")
    absolute = (await cloud.alice.get("limits"))["absolute"]
    assert (absolute["totalInstancesUsed"], absolute["totalRAMUsed"]) == (1, 512)
    assert absolute["maxTotalInstances"] == 10
    quotas = await cloud.alice.get("os-quota-sets/alice/detail")
    assert quotas["cores"] == {"limit": 20, "in_use": 1, "reserved": 0}
    await cloud.alice.refused(403, "GET", "os-quota-sets/bob")
    usage = await cloud.alice.get("os-simple-tenant-usage/alice")
    assert usage["server_usages"][0]["instance_id"] == server_id
    (host,) = await cloud.admin.get("os-hypervisors/detail")
    assert (host["memory_mb_used"], host["running_vms"], host["state"]) == (512, 1, "up")
    zones = await cloud.alice.get("os-availability-zone")
    assert zones == [{"zoneName": "nova", "zoneState": {"available": True}, "hosts": None}]


def test_addresses_are_kept_in_their_shortest_form() -> None:
    told = ServerChanges(accessIPv4="", accessIPv6="0000:0000:0000:0000:0000:babe:220.12.22.2")
    assert (told.accessIPv4, told.accessIPv6) == ("", "::babe:dc0c:1602")
    with pytest.raises(ValidationError, match="nowhere"):
        ServerChanges(accessIPv4="nowhere")


@pytest.mark.parametrize("text", ["^*web", "web$+", r"[\d-z]"])
def test_a_name_filter_that_only_re2_accepts_matches_literally(text: str) -> None:
    """PostgreSQL and MariaDB evaluate the filter themselves, and fail on such patterns."""
    assert listing._pattern(text) == re.escape(text)


async def test_server_lists_follow_novas_rules(cloud: Nova) -> None:
    image, admin = cloud.shelf.new_image(), cloud.admin
    await cloud.simulate(boot_s=0)
    ids = [await admin.create(name=name, imageRef=image.id) for name in "bac"]
    await admin.do("DELETE", f"servers/{ids[2]}", status=204)
    await admin.becomes(ids[2], "DELETED")
    for query, names in {
        "sort_key=project_id&sort_key=display_name&sort_dir=desc": "ba",
        "sort_key=config_drive&sort_key=display_name&sort_dir=asc": "ab",
        "sort_key=display_name&changes-since=2020-01-01": "cba",
        "sort_key=display_name&changes-since=2020-01-01&deleted=false": "ba",
        "kernel_id=x": "",
    }.items():
        assert "".join(row["name"] for row in await admin.get(f"servers?{query}")) == names, query
