"""The link that `atoll up` prints signs in once, and only for a short time."""

import trio

from atoll.cluster import create_cluster, write_cluster
from atoll.world import real_world
from identity.credentials import sign_in_codes
from identity.credentials.sign_in_codes import LIFETIME_S, SignInCodes


async def test_of_several_browsers_one_signs_in_with_a_link(small):
    code = small.identity.identity.sign_in_codes.create()
    pages = []

    async def use():
        form = await small.browser().get("link")
        pages.append(await form.browser.submit("link", code=f"{form.url}#{code}"))

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(use)
    first, *others = sorted(pages, key=lambda page: page.status)
    assert first.title == "Overview"
    assert "· demo ·" in first.says("admin").tree.findtext(".//title")
    for page in others:
        assert (page.says("already used").status, page.browser.cookies) == (422, {})


async def test_a_wrong_code(small):
    small.identity.identity.sign_in_codes.create()
    for code in ("", "0" * 32, "../x", "é"):
        assert (await small.browser().submit("link", code=code)).status == 422


def test_a_code_expires_and_is_not_stored(tmp_path, monkeypatch):
    codes, now_s = SignInCodes(tmp_path, real_world()), 1_000_000
    monkeypatch.setattr(sign_in_codes, "wall_s", lambda _: now_s)
    in_time, late, _ = (codes.create() for _ in range(3))
    assert not list(tmp_path.rglob(f"*{late}*"))
    now_s += LIFETIME_S - 1
    assert codes.redeem(in_time)
    assert not SignInCodes(tmp_path, real_world()).redeem(in_time)
    now_s += 1
    assert not codes.redeem(late)
    codes.create()
    assert len(list((tmp_path / "run" / "sign-in").iterdir())) == 1


def test_creating_a_code_deletes_no_other_files(tmp_path):
    for folder in ("run", "other"):
        (tmp_path / folder).mkdir()
    (tmp_path / "run" / "sign-in").symlink_to(tmp_path / "other")
    (tmp_path / "other" / "notes").touch()
    SignInCodes(tmp_path, real_world()).create()
    assert (tmp_path / "other" / "notes").exists()


def test_a_clusters_code_is_valid_on_its_other_nodes_until_it_expires(tmp_path, monkeypatch):
    world, now_s = real_world(), 1_000_000
    monkeypatch.setattr(sign_in_codes, "wall_s", lambda _: now_s)
    cluster, codes = create_cluster(world), []
    for name, secrets in (("one", cluster), ("two", cluster), ("alien", create_cluster(world))):
        (tmp_path / name).mkdir()
        write_cluster(world.disk, tmp_path / name, secrets)
        codes.append(SignInCodes(tmp_path / name, world))
    one, two, alien = codes
    code = one.create_signed()
    assert two.verify(code) == (code[:32], now_s + LIFETIME_S)
    assert alien.verify(code) is None
    assert two.verify(code.replace(f"_{now_s + LIFETIME_S}_", f"_{now_s + 1}_")) is None
    now_s += LIFETIME_S
    assert two.verify(code) is None


async def test_a_password_leads_to_the_project_of_credentials_env(small):
    password = small.identity.passwords.admin
    page = await small.browser().submit("sign-in", user="admin", password=password)
    assert "· demo ·" in page.tree.findtext(".//title")
