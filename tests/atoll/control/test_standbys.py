"""Which nodes are standbys, given their files, and when one must not take over."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio
from click.testing import CliRunner

from atoll.cluster import create_cluster, write_cluster
from atoll.config import Config
from atoll.control.agents import runs_agent
from atoll.control.backups.repository import Repository
from atoll.control.bootstrap import plan
from atoll.control.cli import renew
from atoll.control.failover.candidacy import Candidacy
from atoll.control.failover.lease import Lease
from atoll.control.location import read_member, read_node, settle
from atoll.errors import OperatorError, RefusedError
from atoll.registry import SERVICES
from atoll.roles import RoleContext
from atoll.sql import DatabaseError
from atoll.sql.changes import LogPosition
from atoll.sql.journal import read_mark, write_mark
from atoll.world import real_world
from storage.placement.node_file import NodeIdentity, write_node

WORLD = real_world()
NODE = NodeIdentity("2" * 32, 1, "10.0.0.2:6201")
CLIENTS, BUS = "10.0.0.2:5000", "10.0.0.2:6202"
MEMBER = '{"name": "two", "is_standby": true, "is_host": true, "version": 1}'
RELEASED_HOST = {
    "host.json": '{"name": "two", "address": "10.0.0.2", "version": 1}',
    "control.json": '{"epoch": 0, "url": "http://10.0.0.1:5000", "bus": "10.0.0.1:6202"}',
}
RESTORED = {"control.json": '{"epoch": 1700000000, "url": "", "bus": ""}'}
STORE_ONLY = {"control.services": ["storage"]}


@pytest.mark.parametrize(
    ("files", "settings", "process", "is_host"),
    [
        ({}, {}, ("control", CLIENTS, BUS), True),
        ({"member.json": MEMBER}, {}, ("control", CLIENTS, BUS), True),
        (
            {"member.json": MEMBER.replace("true", "false", 1)},
            {},
            ("forwarder", CLIENTS, BUS),
            True,
        ),
        ({"member.json": MEMBER.replace("true", "false")}, {}, ("forwarder", CLIENTS, BUS), False),
        ({"member.json": MEMBER}, STORE_ONLY, (), False),
        (RELEASED_HOST, {}, ("forwarder", CLIENTS), True),
        (RELEASED_HOST | RESTORED, {}, ("control", CLIENTS, BUS), True),
        ({}, STORE_ONLY | {"identity.home": "http://one/identity"}, ("forwarder", CLIENTS), False),
    ],
)
def test_the_files_of_a_node_decide_its_processes(tmp_path, files, settings, process, is_host):
    write_node(WORLD.disk, tmp_path, NODE)
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    config = Config().replace("the test", {"server.listen": "10.0.0.2:8080", **settings})
    config = settle(config, WORLD.disk, tmp_path)
    instances = plan(config, SERVICES, read_node(WORLD.disk, tmp_path)).instances
    assert tuple(word for one in instances for word in (one.role, *one.listen)) == process
    assert runs_agent(config, "compute") == is_host


def test_nodes_on_one_machine_do_not_take_each_other_s_ports(tmp_path):
    def listening(address, settings):
        write_node(WORLD.disk, tmp_path, replace(NODE, address=address))
        config = settle(Config().replace("the test", settings), WORLD.disk, tmp_path)
        return plan(config, SERVICES, read_node(WORLD.disk, tmp_path)).instances[0].listen

    assert listening("127.0.0.1:6201", {}) == ("127.0.0.1:5000", "127.0.0.1:0")
    second = STORE_ONLY | {"identity.home": "http://127.0.0.1:5000/identity"}
    assert listening("127.0.0.1:6202", second) == ("127.0.0.1:0",)


def test_a_lone_node_has_one_process_and_one_port(tmp_path):
    (control,) = plan(Config(), SERVICES, read_node(WORLD.disk, tmp_path)).instances
    assert (control.role, len(control.listen)) == ("control", 1)


@pytest.mark.parametrize(
    "text", ["", "[]", MEMBER.replace("1", "2"), MEMBER.replace("true", '"no"')]
)
def test_a_damaged_member_file_is_refused(tmp_path, text):
    (tmp_path / "member.json").write_text(text)
    with pytest.raises(RefusedError, match=r"member\.json: damaged"):
        read_member(WORLD.disk, tmp_path)


async def test_a_standby_does_not_take_over_tables_that_it_does_not_know(tmp_path, autojump_clock):
    async def follow():
        return True

    context = RoleContext(config=Config(), data=tmp_path, world=WORLD, name="control")
    own = Lease(holder=NODE.node_id, name="two", tables_on=NODE.node_id)
    schema = SimpleNamespace(name="compute", revisions=("0001", "0002"))
    candidacy = Candidacy(context, SimpleNamespace(service=str), NODE, own, [schema])
    older = Lease(holder="1", name="one", tables_on="1", revisions={"compute": "0001", "x": "9"})
    newer = replace(older, revisions={"compute": "0003"})
    assert "commit log" in candidacy.obstacle(older)
    candidacy.log = SimpleNamespace(follow=follow)
    with trio.move_on_after(0.01):
        await candidacy.follow()

    assert candidacy.obstacle(older) == ""
    assert candidacy.lease_after(older).revisions.items() >= {"compute": "0002", "x": "9"}.items()
    assert "upgrade this node" in candidacy.obstacle(newer)
    assert "upgrade this node" in candidacy.obstacle(replace(older, version=2))
    assert candidacy.lease_after(newer).revisions["compute"] == "0003"
    assert "database.url" in candidacy.obstacle(replace(older, is_shared=True))


@pytest.mark.parametrize("error", [DatabaseError("disk is full"), RefusedError("newer format")])
async def test_a_standby_that_cannot_apply_the_log_keeps_running(tmp_path, error, autojump_clock):
    async def follow():
        raise error

    context = RoleContext(config=Config(), data=tmp_path, world=WORLD, name="control")
    candidacy = Candidacy(
        context, SimpleNamespace(service=str), NODE, Lease(holder="2", name="two"), []
    )
    candidacy.log = SimpleNamespace(follow=follow)
    with trio.move_on_after(0.01):
        await candidacy.follow()
    assert str(error) in candidacy.obstacle(Lease(holder="1", name="one", tables_on="1"))


def test_renew_does_not_let_a_standbys_old_tables_outrank_the_log(tmp_path):
    write_node(WORLD.disk, tmp_path, NODE)
    (tmp_path / "sql").mkdir()
    write_mark(WORLD.disk, tmp_path / "sql", LogPosition("h", 1))
    with pytest.raises(OperatorError, match="atoll control restore"):
        CliRunner().invoke(renew, ["--data", str(tmp_path)], catch_exceptions=False)
    assert read_mark(WORLD.disk, tmp_path / "sql")


@pytest.mark.parametrize(
    ("holder", "copies", "may_claim"),
    [("two", [], True), ("two", ["1"], False), ("one", [], False)],
)
async def test_a_node_that_was_emptied_before_its_first_commit_starts_again(
    tmp_path, monkeypatch, autojump_clock, holder, copies, may_claim
):
    write_cluster(WORLD.disk, tmp_path, create_cluster(WORLD))
    monkeypatch.setattr(Repository, "names", AsyncMock(return_value=copies))
    context = RoleContext(config=Config(), data=tmp_path, world=WORLD, name="control")
    own = Lease(holder=NODE.node_id, name="two")
    candidacy = Candidacy(context, SimpleNamespace(service=str), NODE, own, [])
    no_log = AsyncMock(return_value=False)
    candidacy.log = SimpleNamespace(follow=no_log, is_ready=no_log)
    with trio.move_on_after(0.01):
        await candidacy.follow()
    lease = Lease(holder="lost", name=holder, tables_on="lost")
    watch = SimpleNamespace(lease=lease, has_expired=True, is_free_for=lambda _: True)
    assert await candidacy.may_claim(watch) == may_claim
