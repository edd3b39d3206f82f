"""The flags of `atoll up`: compared with a running cloud's, saved, and remembered."""

import shlex
import tomllib
from dataclasses import replace

import pytest

from atoll.config import Config, load_config
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.registry import REGISTRY_MODULE
from atoll.roles import ScreenLine
from atoll.up.flags import as_flags, parse_assignment, save
from atoll.up.last_start import LastStart, write_last_start
from atoll.up.request import StartRequest, check_running, check_start
from atoll.up.screen import Screen, render
from atoll.up.shell import Shell
from atoll.world import real_world
from storage.processes.planning import prepare

WORLD = real_world()
RUNNING = Config({"server": {"listen": "127.0.0.1:4711", "workers": 3}})


@pytest.fixture
def ask(tmp_path, monkeypatch):
    monkeypatch.setenv("ATOLL_DATA", str(tmp_path))

    def ask(flags):
        folder = DataFolder(tmp_path)
        file = folder.config_file if folder.config_file.exists() else None
        config = load_config(file, flags={"flags": flags})
        return StartRequest(folder=folder, config=config, flags=flags, registry=REGISTRY_MODULE)

    return ask


def remember(tmp_path, **fields):
    write_last_start(WORLD.disk, DataFolder(tmp_path), LastStart(**fields))


@pytest.mark.parametrize(
    "flags", [{}, {"server.listen": "127.0.0.1:0"}, {"server.workers": 3, "log.level": "info"}]
)
def test_flags_that_the_running_cloud_fulfils(ask, flags):
    assert check_running(ask(flags), RUNNING, WORLD) == []


def test_a_differing_flag_is_refused_with_a_restart_that_keeps_the_others(ask, tmp_path):
    remember(tmp_path, flags={"server.listen": "127.0.0.1:4711", "server.workers": 3})
    with pytest.raises(OperatorError) as refusal:
        check_running(ask({"server.workers": 1, "server.tls": True}), RUNNING, WORLD)
    assert str(refusal.value).endswith(
        "atoll down --keep-guests && atoll up --detach --listen 127.0.0.1:4711 --workers 1 --tls"
    )


def test_a_service_is_restarted_by_systemd(ask, tmp_path):
    remember(tmp_path, is_service=True)
    with pytest.raises(OperatorError, match="systemctl restart atoll"):
        check_running(ask({"server.workers": 1}), RUNNING, WORLD)


def test_replicas_are_compared_with_the_rings(ask, tmp_path):
    assert "only one copy" in prepare(RUNNING, tmp_path, WORLD).problems[0]
    assert check_running(ask({"placement.replicas": 1.0}), RUNNING, WORLD) == []
    with pytest.raises(OperatorError, match="`atoll policy set Policy-0 --copies 3`"):
        check_running(ask({"placement.replicas": 3.0}), RUNNING, WORLD)


def test_an_edited_file_is_pointed_out(ask, tmp_path):
    (tmp_path / "atoll.toml").write_text("[log]\nlevel = 'debug'\n")
    (note,) = check_running(ask({}), RUNNING, WORLD)
    assert note.endswith("a restart applies log.level.")


def test_a_start_that_drops_tls_or_the_address_says_so(ask, tmp_path):
    access = {"server.listen": "127.0.0.1:4711", "server.tls": True}
    remember(tmp_path, access=access)
    note, command = check_start(ask({}), WORLD)
    assert "--listen 127.0.0.1:4711 --tls. It serves plain HTTP." in note
    assert command.endswith("atoll up --detach --listen 127.0.0.1:4711 --tls --save")
    assert check_start(ask({**access, "server.listen": "127.0.0.1:4712"}), WORLD) == []


@pytest.mark.parametrize(
    ("addresses", "remedy"), [([], "/etc/hosts"), (["10.0.0.7"], "--listen 0.0.0.0:8080")]
)
def test_a_name_that_does_not_lead_to_the_cloud(ask, monkeypatch, addresses, remedy):
    known = {"cloud.example": addresses, "127.0.0.1": ["127.0.0.1"]}
    monkeypatch.setattr("atoll.up.request.resolve", known.get)
    with pytest.raises(OperatorError, match=remedy):
        check_start(ask({"server.name": "cloud.example"}), WORLD)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_saving_keeps_comments_other_settings_and_the_mode(tmp_path, encoding):
    path = tmp_path / "atoll.toml"
    path.write_bytes("# für uns\r\n[server]\r\nworkers = 2  # few\r\n".encode(encoding))
    path.chmod(0o640)
    save(WORLD.disk, path, {"server.tls": True, "placement.policies": ["3"]})
    text = path.read_text()
    assert text.startswith("# für uns\n[server]\nworkers = 2  # few\n")
    assert tomllib.loads(text)["server"] == {"workers": 2, "tls": True}
    assert load_config(path).value("placement.policies") == ("3",)
    assert path.stat().st_mode & 0o777 == 0o640


@pytest.mark.parametrize("value", ["a b", "3", "", "/a/b", 1.5, False, ["x"], {"a": {"b": 1}}])
def test_a_printed_assignment_parses_to_its_value(value):
    flag, assignment = shlex.split(as_flags({"s3.thing": value}))
    assert (flag, parse_assignment(assignment)) == ("--set", ("s3.thing", value))


def test_printed_flags_hide_passwords():
    assert "hunter2" not in as_flags({"database.url": "postgresql://me:hunter2@db/atoll"})
    assert "hunter2" not in as_flags({"identity.domains": [{"ldap": {"password": "/hunter2"}}]})
    assert as_flags({"server.tls_key": "/a/key"}) == "--set server.tls_key=/a/key"


def test_an_address_that_fails_is_not_offered():
    address = ScreenLine("S3", "http://a:1", probe="http://a:1/healthcheck")
    screen = Screen([address, ScreenLine("Bucket", ". {folder}/env")], ["Note."], RUNNING)
    shell = Shell("atoll", " --data d", "d")
    assert render(screen, {}, shell, "{atoll} down{data}") == [
        "S3         http://a:1",
        "Bucket     . d/env",
        "Stop       atoll down --data d",
        "# Note.",
    ]
    failed = render(replace(screen, notes=()), {address.probe: "refused"}, shell, "stop")
    assert failed == ["S3         FAILS at a:1: refused", "Stop       stop"]


def test_commands_for_another_shell_have_absolute_paths(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("ATOLL_DATA", raising=False)
    monkeypatch.setattr("sys.argv", ["venv/bin/atoll"])
    root = tmp_path / "atoll-data"
    assert Shell.of(root) == Shell("venv/bin/atoll", "", "atoll-data")
    assert Shell.of(tmp_path / "a b").data == " --data 'a b'"
    assert Shell.of(root, is_this_shell=False).fill("{atoll}{data}") == (
        f"{tmp_path}/venv/bin/atoll --data {root}"
    )


@pytest.mark.parametrize(("caller", "command"), [("1000", "sudo atoll down"), ("0", "atoll down")])
def test_a_cloud_that_sudo_started_is_stopped_with_sudo(monkeypatch, caller, command):
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setenv("SUDO_UID", caller)
    assert Shell("atoll", "", "d").fill("{sudo}{atoll} down") == command
