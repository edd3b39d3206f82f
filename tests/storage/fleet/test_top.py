"""From the workers' counts to the tables of `atoll top`."""

import json

import msgpack
import pytest

from atoll.metrics.table import LATENCY_BOUNDS_S
from atoll.supervisor.channel import MESSAGE_SIZE_BYTES_MAX
from storage.fleet.top import summarize, table, unreported_nodes
from storage.model.activity import NAMES_MAX, OTHERS
from storage.traffic import Traffic, describe_swift


def report(*workers, now_s=4):
    statuses = [json.loads(json.dumps({"measures": worker.rates(now_s)})) for worker in workers]
    return {"roles": [{"role": "worker", "phase": "running", "status": one} for one in statuses]}


def test_rates_add_up_over_workers_and_nodes():
    first, second, third = workers = [Traffic(name, 0) for name in "abc"]
    for worker in workers * 4:
        worker.count(200, 1000, 0, 0.002, "GetObject", "photos")
    third.count(503, 0, 0, 2.0, "PutObject", "\x1b[2J")
    old = {"roles": [{"role": "worker", "phase": "running", "status": {}}]}
    reports = {"n1": report(first, second), "n2": report(third), "n3": None, "n4": old}
    get, put = summarize(reports, "operation")
    assert (get["requests_per_s"], get["sent_bytes_per_s"], get["errors_per_s"]) == (3, 3000, 0)
    assert 0.001 < get["latency_p99_s"] <= 0.0025
    assert (put["name"], put["errors_per_s"]) == ("PutObject", 0.25)
    assert [row["requests_per_s"] for row in summarize(reports, "node")] == [2, 1.25]
    assert unreported_nodes(reports) == ["n3", "n4"]
    assert "\x1b" not in "".join(table("bucket", summarize(reports, "bucket")))


def test_reports_are_bounded_and_forget_old_requests():
    worker = Traffic("a", 0)
    for number in [0, *range(NAMES_MAX + 3)]:
        worker.count(404, 0, 0, 0.001, "GetObject", f"{number}" + "😀" * 256)
    assert len(json.dumps(report(worker))) < MESSAGE_SIZE_BYTES_MAX * 0.3  # devices need the rest
    rows = summarize({"n": report(worker, now_s=5)}, "bucket")
    assert (rows[0]["name"], rows[1]["name"][:2]) == (OTHERS, "0😀")
    assert sum(row["requests_per_s"] for row in rows) == pytest.approx((NAMES_MAX + 4) / 5)
    assert summarize({"n": report(worker, now_s=10)}, "bucket") == []


def test_reads_that_are_merged_count_like_single_ones():
    single, merged, histogram = Traffic("a", 0), Traffic("a", 0), [0] * (len(LATENCY_BOUNDS_S) + 1)
    for position, duration_s in ((0, 0.00005), (4, 0.002), (4, 0.002), (-1, 60.0)):
        single.count(200, 1000, 0, duration_s, "GetObject", "photos")
        histogram[position] += 1
    merged.merge(histogram, 4000, "GetObject", "photos")
    assert (merged.report(), merged.rates(4)) == (single.report(), single.rates(4))


def test_a_path_that_is_not_utf_8_does_not_break_the_nodes_report():
    worker, path = Traffic("a", 0), b"/v1/AUTH_a/c\xff".decode(errors="surrogateescape")
    worker.count(412, 0, 0, 0.001, *describe_swift("GET", path))
    received = msgpack.unpackb(msgpack.packb(report(worker)))
    assert [row["name"] for row in summarize({"n": received}, "bucket")] == ["c?"]


def test_swifts_operations_follow_from_the_path():
    assert describe_swift("GET", "/v1/AUTH_a/c/x/y") == ("SwiftGetObject", "c")
    assert describe_swift("PUT", "/v1.0/AUTH_a/c/") == ("SwiftPutContainer", "c")
    assert describe_swift("HEAD", "/v1/AUTH_a") == ("SwiftHeadAccount", "")
