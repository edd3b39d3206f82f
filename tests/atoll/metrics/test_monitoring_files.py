"""The shipped alert rules and dashboard agree with the metric tables and the manual."""

import json
import re
import shutil
import subprocess
from itertools import accumulate

import pytest
import yaml

from atoll.control.observer import report_duties
from atoll.metrics import Metrics
from atoll.metrics.reference import all_metrics
from atoll.metrics.table import AGENTS_DOWN, DUTY_FAILURES, SAGAS
from tests.project.source_tree import ROOT

ALERTS = ROOT / "atoll/metrics/alerts.yml"
RULES = {rule["alert"]: rule for rule in yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]}
PANELS = json.loads(ALERTS.with_name("grafana.json").read_text())["panels"]
TARGETS = [target for panel in PANELS for target in panel["targets"]]

CONDITIONS = {
    "AtollAgentDown": {"atoll_agents_down": (0, 1)},
    "AtollBackupFailed": {"atoll_volume_backup_rehearsals_failed": (0, 1)},
    "AtollCertificateExpiring": {"atoll_certificate_expiring": (0, 1)},
    "AtollClockOff": {"atoll_clock_off": (0, 1)},
    "AtollCopiesMissing": {"atoll_partitions_short": (0, 4)},
    "AtollDataLost": {"atoll_objects_lost": (0, 0), "atoll_partitions_unreadable": (0, 1)},
    "AtollDeviceCorruption": {"atoll_quarantined_payloads": (1, 2)},
    "AtollDeviceDown": {"atoll_device_down": (0, 1)},
    "AtollDeviceFull": {"atoll_device_full": (0, 1)},
    "AtollDeviceNearlyFull": {"atoll_device_nearly_full": (0, 1)},
    "AtollDeviceSlow": {"atoll_device_slow": (0, 1)},
    "AtollLinkSlow": {"atoll_link_slow": (0, 1)},
    "AtollDutyFailing": {"atoll_control_duty_failures": (2, 3)},
    "AtollAuditOverdue": {"atoll_device_audit_overdue": (0, 1)},
    "AtollKeeperPaused": {"atoll_keeper_paused": (0, 1)},
    "AtollLastCopy": {
        'atoll_objects_by_redundancy{failures="1"}': (5, 5),
        "atoll_partitions_short": (0, 1),
    },
    "AtollMasterKeyAtRisk": {"atoll_master_key_at_risk": (0, 1)},
    "AtollNodeSilent": {"atoll_nodes_silent": (0, 1)},
    "AtollNoStandby": {"atoll_control_standby_missing": (0, 1)},
    "AtollOffsiteBackupMissing": {
        'atoll_offsite_schedules{state="ok"}': (3, 2),
        'atoll_offsite_schedules{state="late"}': (0, 1),
    },
    "AtollRestoredFromTrash": {"atoll_trash_restores": (0, 1)},
    "AtollProcessCrashing": {"atoll_role_deaths_total": (0, 1)},
    "AtollProcessDown": {"atoll_role_running": (1, 0)},
    "AtollRepairHeld": {'atoll_repair_held{guard="no_spare"}': (0, 1)},
    "AtollReplicationLate": {'atoll_replication_lag_seconds{kind="rules"}': (2, 400)},
    "AtollRingChangeStuck": {"atoll_rings_changing": (0, 1)},
    "AtollSagaStuck": {'atoll_sagas{service="shared"}': (0, 1)},
    "AtollScrapeFailing": {'up{job="atoll"}': (1, 0)},
    "AtollServiceErrors": {
        'atoll_control_requests_total{status="200"}': (100, 100),
        'atoll_control_requests_total{status="500"}': (1, 20),
    },
    "AtollServicesDown": {"atoll_control_unreachable": (0, 1)},
    "AtollStoreErrors": {
        'atoll_requests_total{status="200"}': (100, 100),
        'atoll_requests_total{status="503"}': (1, 20),
    },
    "AtollVolumesOverProvisioned": {"atoll_volume_pools_at_risk": (0, 1)},
    "AtollVolumeCopiesMissing": {"atoll_volumes_short": (0, 1)},
}
"""Alert → series → (healthy value, faulty value); for a counter, its increase per minute."""


def test_queries_use_only_declared_metrics_and_labels():
    declared = {}
    for metric in all_metrics():
        if metric.kind == "histogram":
            declared[f"{metric.name}_bucket"] = {*metric.labels, "le"}
        else:
            declared[metric.name] = set(metric.labels)
    queries = [(one["expr"], one.get("legendFormat", "")) for one in TARGETS]
    queries += [(one["expr"], one["annotations"]["summary"]) for one in RULES.values()]
    for query, text in queries:
        names = re.findall(r"\batoll_\w+", query)
        assert set(names) <= declared.keys(), query
        used = re.findall(r'(\w+)(?:=|=~|!=|!~)"', query) + re.findall(r"(\w+) ?}}", text)
        for group in re.findall(r"\b(?:by|on) \((.*?)\)", query):
            used += group.split(", ")
        assert set(used) <= {"job", "instance"}.union(*map(declared.get, names)), query


def test_each_alert_has_a_paragraph_and_a_test():
    page = "docs/how-to/troubleshoot.md"
    paragraphs = re.findall(r"^### (Atoll\w+)$", (ROOT / page).read_text(), re.MULTILINE)
    assert set(paragraphs) == RULES.keys() == CONDITIONS.keys()
    for name, rule in RULES.items():
        assert rule["annotations"]["runbook"] == f"{page}#{name.lower()}"


def test_reports_of_duties_become_gauges():
    metrics = Metrics()
    report_duties(
        metrics,
        {
            "copies": {"failures": 2},
            "sagas": {"left": 3, "ended": 1},
            "compute.census": {"agents_down": 1, "sagas": 7},
        },
    )
    assert metrics.gauge(DUTY_FAILURES)["copies",] == 2
    assert metrics.gauge(SAGAS) == {("shared",): 2, ("compute",): 7}
    assert metrics.gauge(AGENTS_DOWN) == {("compute",): 1}


def test_a_gauge_drops_to_zero_for_labels_that_are_gone():
    gauge = Metrics().gauge(SAGAS)
    gauge.set_all({("a",): 1})
    gauge.set_all({("b",): 2})
    assert gauge == {("a",): 0, ("b",): 2}


def promtool_test(alert):
    """Return a test in which the alert is silent, fires during a fault, and clears after it."""
    delay = RULES[alert].get("for", "0m")
    healthy_min, faulty_min = 70, 10 + int(delay[:-1]) * {"m": 1, "h": 60}[delay[-1]]
    inputs = []
    for series, (healthy, faulty) in CONDITIONS[alert].items():
        values = [healthy] * healthy_min + [faulty] * faulty_min + [healthy] * healthy_min
        if "_total" in series:
            values = accumulate(values)
        inputs.append({"series": series, "values": " ".join(map(str, values))})
    firing = f'count(ALERTS{{alertname="{alert}", alertstate="firing"}}) or vector(0)'
    ends = accumulate((healthy_min, faulty_min, healthy_min))
    checks = [
        {
            "expr": firing,
            "eval_time": f"{end - 1}m",
            "exp_samples": [{"labels": "{}", "value": count}],
        }
        for end, count in zip(ends, (0, 1, 0), strict=True)
    ]
    return {"name": alert, "interval": "1m", "input_series": inputs, "promql_expr_test": checks}


@pytest.mark.long
def test_promtool_sees_each_alert_fire_and_clear(tmp_path):
    if not shutil.which("promtool"):
        pytest.skip("promtool is not installed; see tools/long/prometheus.sh")
    tests = {"rule_files": [str(ALERTS)], "tests": [promtool_test(alert) for alert in RULES]}
    (tmp_path / "tests.yml").write_text(yaml.safe_dump(tests))
    subprocess.run(["promtool", "test", "rules", tmp_path / "tests.yml"], check=True)
