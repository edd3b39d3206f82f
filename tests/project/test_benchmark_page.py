"""The benchmarks page and the figures cited from it agree with the data, and say what was run."""

import re
import subprocess
from types import SimpleNamespace

import pytest

from benchmarks import __main__ as command
from benchmarks.load import NotInstalledError
from benchmarks.page import results
from benchmarks.page.ratios import GROUPS, fingerprint, peer_ratios
from benchmarks.page.rendering import README, page_text, readme_text
from benchmarks.page.results import MODIFIED, PAGE, PUBLISHED, Conditions, Result, read_results
from benchmarks.page.tables import Tables
from benchmarks.report import row

RESULTS = read_results(PAGE)
CLEAN = Conditions("0123abcd", [], ["a CPU"])
RELEASE = {suite: Result(CLEAN, 0.01, result.rows) for suite, result in RESULTS.items()}
OTHER_CONDITIONS = [
    CLEAN._replace(commit="4567abcd"),
    CLEAN._replace(machine=["another CPU"]),
    CLEAN._replace(deviations=["--quick"]),
]


def test_the_page_the_chart_and_the_readme_agree_with_the_data():
    assert tuple(RESULTS) == PUBLISHED
    assert PAGE.read_text() == page_text(RESULTS), "run `make docs`"
    assert README.read_text() == readme_text(RESULTS), "run `make docs`"
    assert fingerprint(RESULTS) in PAGE.with_suffix(".svg").read_text(), "run `make docs`"


def test_the_page_and_the_readme_name_the_measured_version():
    conditions = CLEAN._replace(version="9.8.7")
    measured = {suite: one._replace(conditions=conditions) for suite, one in RELEASE.items()}
    assert "Atoll 9.8.7" in page_text(measured)
    assert "Atoll 9.8.7" in readme_text(measured)


def test_the_page_shows_or_counts_every_missed_target():
    missed = {
        suite: result._replace(
            rows=[one | {"ok": False} if one["target"] else one for one in result.rows]
        )
        for suite, result in RESULTS.items()
    }
    text = page_text(missed)
    charted = [one.row for group in peer_ratios(missed).values() for one in group]
    counted = re.findall(r"\| \d+ of \d+ \| (\d+) of \d+ \|", text)
    assert sum(map(int, counted)) == sum(one["ok"] is False for one in charted) > 0
    shown = re.findall(r"^\| (.*?) \|.*\*\*missed\*\*", text, re.MULTILINE)
    for one in (one for result in missed.values() for one in result.rows if one["target"]):
        assert one in charted or one["name"] in shown


def test_the_chart_has_every_comparison_and_better_is_to_the_right():
    ratios = [ratio for group in peer_ratios(RESULTS).values() for ratio in group]
    rows = [one for suite in {group[1] for group in GROUPS} for one in RESULTS[suite].rows]
    assert len(ratios) == sum(one["ratio"] is not None for one in rows)
    for ratio in ratios:
        is_rate = "/s" in ratio.label
        assert ratio.advantage == pytest.approx(ratio.row["ratio"] ** (1 if is_rate else -1))


def test_only_a_complete_run_without_deviations_passes_as_one_commit():
    assert "Commit 0123abcd was measured" in page_text(RELEASE)
    assert "provisional" not in page_text(RELEASE) + readme_text(RELEASE)
    for others in (
        *(RELEASE | {"repair": Result(one, 0, [])} for one in OTHER_CONDITIONS),
        {suite: one._replace(conditions=OTHER_CONDITIONS[-1]) for suite, one in RELEASE.items()},
        {"repair": RELEASE["repair"]},
    ):
        text = page_text(others)
        assert "provisional" in text
        assert "one commit" not in text


@pytest.mark.process
def test_deviations_are_detected(tmp_path, monkeypatch):
    script = "git init; touch README.md a.py; git add .; git -c user.name=a -c user.email=a@b "
    subprocess.run(["sh", "-ec", script + "commit -m a"], cwd=tmp_path, check=True)
    monkeypatch.setattr(results, "ROOT", tmp_path)
    monkeypatch.setattr(results, "build_kind", lambda _: "optimized")
    (tmp_path / "README.md").write_text("new figures")
    assert results.current_conditions(False).deviations == []
    (tmp_path / "a.py").write_text("pass")
    monkeypatch.setattr(results, "build_kind", lambda _: "unoptimized")
    conditions = results.current_conditions(True)
    assert conditions.deviations == [MODIFIED, "--quick", "no optimized build"]
    assert "repair" in results.pending({"repair": Result(conditions, 0, [])}, conditions)


@pytest.mark.process
@pytest.mark.parametrize(
    ("changed", "is_product"),
    [("docs/a.jsonl", False), ("tests/a.py", False), ("benchmarks/a.py", False), ("a.py", True)],
)
def test_only_a_change_of_the_product_outdates_results(tmp_path, monkeypatch, changed, is_product):
    def commit(name):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
        script = "git init; git add .; git -c user.name=a -c user.email=a@b commit -m a"
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
        return results.current_conditions(False)

    monkeypatch.setattr(results, "ROOT", tmp_path)
    done = {"repair": Result(commit("first.py"), 0, [])}
    assert ("repair" in results.pending(done, commit(changed))) == is_product


@pytest.fixture
def bench(tmp_path, monkeypatch):
    """Run the command with fake suites; return its status and the suites that it measured."""

    def run(*flags, conditions=CLEAN, error=None):
        def import_module(module):
            if error and module == "benchmarks.repair":
                raise error
            measured.append(module.removeprefix("benchmarks."))
            return SimpleNamespace(run=lambda _: [row("rate", 7), row("    profile: Python", 1)])

        measured = []
        monkeypatch.setattr(command, "importlib", SimpleNamespace(import_module=import_module))
        monkeypatch.setattr(command, "current_conditions", lambda _: conditions)
        monkeypatch.setattr("sys.argv", ["benchmarks", *flags, f"--page={tmp_path}/page.md"])
        return command.main(), tuple(measured)

    monkeypatch.setattr(command, "write_page", lambda page: page.write_text("# Benchmarks"))
    monkeypatch.setattr("signal.signal", lambda *_: None)
    return run


@pytest.mark.parametrize("other", OTHER_CONDITIONS)
def test_an_interrupted_run_resumes_only_under_the_same_conditions(bench, other):
    with pytest.raises(KeyboardInterrupt):
        bench(error=KeyboardInterrupt)
    assert bench() == (0, PUBLISHED[PUBLISHED.index("repair") :])
    assert bench() == (0, ())
    assert bench("--only=repair") == (0, ("repair",))
    assert bench(conditions=other) == (0, PUBLISHED)


def test_a_skipped_suite_fails_a_run_for_the_page(bench):
    assert bench(error=NotInstalledError("rsync"))[0] == 1


def test_profiles_and_unpublished_suites_are_only_printed(bench, tmp_path):
    assert bench("--only=ring", "--only=repair") == (0, ("ring", "repair"))
    stored = {suite: one.rows for suite, one in read_results(tmp_path / "page.md").items()}
    assert stored == {"repair": [row("rate", 7)]}


def test_another_file_is_not_overwritten(bench, tmp_path):
    (file := tmp_path / "page.md").write_text("# My notes\n")
    with pytest.raises(SystemExit, match="not a page of results"):
        bench()
    assert file.read_text() == "# My notes\n"


def value(suite, start):
    return [one for one in RESULTS[suite].rows if start in one["name"]][-1]["value"]


def cpu_ms(load):
    return Tables(RESULTS).rows("clusters", f"3 copies: {load}")[0]["cpu_ms"][0]


def test_the_sizing_page_rounds_the_measured_costs():
    repair = RESULTS["repair"].rows[0]
    repaired_mib = 1024 * float(re.search(r"([\d.]+) GiB", repair["name"])[1])
    measured = {
        "MiB with large transfers": value("footprint", "of a worker"),
        "MiB; allow the same": value("footprint", "of the services"),
        "GiB, of a budget": value("volume_memory", "peak memory") / 1024,
        "ms of CPU for a GET": cpu_ms("GET 4 KiB, 32"),
        "ms for a PUT": cpu_ms("PUT 4 KiB, 32"),
        "s of CPU to read a GiB": cpu_ms("GET 64 MiB for the first") * 16 / 1000,
        "s to write one": cpu_ms("PUT 64 MiB") * 16 / 1000,
        "for objects of 64 KiB": value("disks.space", "of 64 KiB"),
        "for 20 KiB": value("disks.space", "of 20 KiB"),
        "MiB/s in total": repaired_mib / repair["value"],
    }
    text = " ".join(PAGE.with_name("sizing.md").read_text().split())
    stated = {phrase: float(re.search(rf"([\d.]+) {phrase}", text)[1]) for phrase in measured}
    assert stated == pytest.approx(measured, rel=0.1)
    assert RESULTS["disks.memory"].rows[0]["ratio"] <= 1.1, "memory grows with the objects"
