"""What all commands have in common: flags, help, suggestions, completion and wording."""

import os

import click
import pytest
from click.testing import CliRunner

from atoll.cli import cli, main
from atoll.client.local import cloud_variables
from atoll.commands import data_option
from atoll.errors import NotRunningError
from atoll.registry import COMMANDS, TASKS

WITHOUT_A_CLOUD = {"csi", "setup", "doctor", "ring", "simulate", "completion", "version"}
LISTING_VERBS = ("List ", "Show ")


def walk(command=cli, path=()):
    """Yield the path of each command that does something itself, and the command."""
    if not isinstance(command, click.Group) or command.invoke_without_command:
        yield path, command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from walk(command.get_command(context, name), (*path, name))


def flags_of(command):
    return {flag for param in command.params for flag in param.opts}


@pytest.fixture
def run(monkeypatch, capsys, tmp_path):
    for name in [name for name in os.environ if name.startswith("OS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("ATOLL_DATA", str(tmp_path))

    def run(*words):
        monkeypatch.setattr("sys.argv", ["atoll", *words])
        with pytest.raises(SystemExit):
            main()
        return "".join(capsys.readouterr())

    return run


def test_every_command_takes_data_and_every_listing_json():
    commands = dict(walk())
    needs_data = [path for path in commands if path[0] not in WITHOUT_A_CLOUD]
    assert [path for path in needs_data if "--data" not in flags_of(commands[path])] == []
    listings = [
        path
        for path in needs_data
        if path[-1] in ("list", "ls") or commands[path].help.startswith(LISTING_VERBS)
    ]
    listings.remove(("cluster", "token"))  # one word
    assert len(listings) > 20
    assert [path for path in listings if "--json" not in flags_of(commands[path])] == []


@pytest.mark.parametrize("words", [("verify", "--data", "x"), ("--data", "x", "verify")])
def test_data_in_its_new_and_old_place(words, monkeypatch):
    def record(data, _function):
        raise click.ClickException(str(data))

    monkeypatch.setattr("metering.cli._run", record)
    assert CliRunner().invoke(cli, ["meter", *words]).stderr == "Error: x\n"


@pytest.mark.parametrize(
    "command",
    [
        "top",
        *("status", "health", "reload", "down", "dashboard", "reach a b", "image catalog"),
        *("key list", "volume list", "device list", "policy list", "compute hosts"),
        *("control copies", "net networks"),
    ],
)
def test_one_wording_for_a_stopped_cloud(command, run, tmp_path):
    assert NotRunningError.describe(tmp_path) in run(*command.split())


def test_typed_data_wins_over_the_environment(monkeypatch, tmp_path):
    @click.command()
    @data_option
    def command(data):
        click.echo(cloud_variables(data)["OS_AUTH_URL"])

    monkeypatch.setenv("OS_AUTH_URL", "http://elsewhere")
    monkeypatch.setattr("atoll.client.local.holder", lambda _: 1)
    (tmp_path / "credentials.env").write_text("export OS_AUTH_URL=http://here\n")
    assert CliRunner().invoke(command).stdout == "http://elsewhere\n"
    assert CliRunner().invoke(command, ["--data", str(tmp_path)]).stdout == "http://here\n"


def test_the_help_lists_each_command_once_under_its_task(run):
    lines = run("--help").splitlines()
    assert {f"{task}:" for task in TASKS} <= set(lines)
    first_words = [line.split()[0] for line in lines if line.startswith("  ")]
    assert all(first_words.count(name) == 1 for name in COMMANDS)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("stauts", "status"), ("stop", "down"), ("device lsit", "list"), ("up --detahc", "--detach")],
)
def test_a_misspelt_word_gets_a_suggestion(typed, meant, run):
    assert meant in run(*typed.split()).partition("Did you mean")[2]


@pytest.mark.parametrize(
    ("line", "completed"),
    [("atoll stat", "status"), ("atoll key li", "list"), ("atoll up --sa", "--save")],
)
def test_completion(line, completed):
    runner = CliRunner()
    assert "_ATOLL_COMPLETE=zsh_complete" in runner.invoke(cli, ["completion", "zsh"]).stdout
    asked = {"COMP_WORDS": line, "COMP_CWORD": str(line.count(" "))}
    done = runner.invoke(cli, env={"_ATOLL_COMPLETE": "bash_complete", **asked}, prog_name="atoll")
    assert done.stdout == f"plain,{completed}\n"


def test_ctrl_c_within_a_nursery_prints_no_traceback(monkeypatch):
    def interrupt(**_):
        raise BaseExceptionGroup("nursery", [KeyboardInterrupt()])

    monkeypatch.setattr(cli, "main", interrupt)
    with pytest.raises(SystemExit, match="130"):
        main()


def test_volume_list_mentions_cinders_volumes(monkeypatch):
    def volumes(_data, _request, pool="default"):
        return [] if pool == "default" else ["disk"]

    monkeypatch.setattr("storage.volume.cli.run", volumes)
    result = CliRunner().invoke(cli, ["volume", "list"])
    assert (result.stdout, "openstack volume list" in result.stderr) == ("", True)
