"""`atoll status` fits one screen, whatever the size of the cluster."""

from atoll.status import process_lines
from storage.fleet.health import Reason, Severity
from storage.fleet.summary import summary_lines

GIB = 2**30
CENSUS = {"agents_up": 2, "agents_down": 1, "servers": 5, "active": 4}


def answer(nodes):
    control = {"duties": {"compute.census": CENSUS}, "copies": {"of": [{"a": True}], "ids": [1, 2]}}
    role = {"name": "control", "role": "control", "phase": "running", "status": control}
    space = {"state": "up", "available_bytes": GIB, "total_bytes": 4 * GIB}
    return {
        "is_up": True,
        "is_stopping": False,
        "uptime_s": 5,
        "data": "/d",
        "roles": [role | {"pid": 7, "since_s": 1, "deaths": 0, "reason": ""}],
        "fleet": {
            "rings": {"stage": "rest", "epoch": 0},
            "nodes": [{"state": "up"}] * nodes,
            "devices": [
                {"device": number, "file_system": f"disk{number // 2}", **space}
                for number in range(2 * nodes)
            ],
        },
    }


def test_a_healthy_cloud_counts_a_shared_disk_once():
    assert summary_lines(answer(1), [], [("S3", "http://a:1")]) == [
        "OK: up for 5 s, data in /d",
        "",
        "Capacity   1.0 GiB available of 4.0 GiB, before copies; 2 of 2 devices up",
        "Nodes      1 of 1 up; 1 of 1 processes running here",
        "Guests     4 of 5 active; 2 of 3 hosts up",
        "S3         http://a:1",
    ]


def test_a_large_cluster_in_trouble_shows_the_worst_first():
    reasons = [Reason(Severity.WARNING, "", "slow")] * 99 + [Reason(Severity.CRITICAL, "", "lost")]
    lines = summary_lines(answer(200), reasons, [])
    assert lines[0].startswith("CRITICAL: ")
    assert lines[1] == "  critical: lost"
    assert len(lines) <= 24


def test_details_are_no_python_dictionaries():
    assert process_lines(answer(1))[-1] == "control: copies.of.0.a=yes copies.ids=1,2"


def test_details_send_no_commands_to_the_terminal():
    status = answer(1)
    status["roles"][0]["status"] = {"waiting": {"a\x1b[2J": 1}}
    assert process_lines(status)[-1] == "control: waiting.a\\x1b[2J=1"


def test_scripts_find_an_agent_by_its_name_and_phase():
    status = answer(1)
    status["roles"].append({"name": "net", "role": "net", "phase": "running", "status": {}})
    assert summary_lines(status, [], [])[-1] == "net        running on this host (agent)"


def test_the_line_of_the_rings_stays_when_a_change_has_ended():
    status = answer(1)
    status["fleet"]["rings"]["epoch"] = 4
    assert summary_lines(status, [], [])[1] == "rings of epoch 4"


def test_each_version_has_one_row():
    status = answer(9)
    status["fleet"]["nodes"] = [
        *({"state": "up", "name": f"n{number}", "version": "0.1.0+ab"} for number in range(7)),
        {"state": "up", "name": "old", "version": "df910c93 or older"},
        {"state": "silent", "name": "dead"},
    ]
    assert [line for line in summary_lines(status, [], []) if line.startswith("Version")] == [
        "Version    0.1.0+ab on n0, n1, n2, n3, n4 and 2 more",
        "Version    df910c93 or older on old",
    ]
