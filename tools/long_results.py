"""The results of `make test-long`. Their file is committed, so that any clone can resume."""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from tools.long_inputs import RESULTS

FORMAT = 2


@dataclass(frozen=True)
class Result:
    """The outcome of a part.

    Attributes:
        commit: the commit at which it ran.
        inputs: the result is valid at every commit with this `Inputs.digest`.
        skipped: the names of its skipped tests, without their file and class.
    """

    commit: str
    has_passed: bool
    seconds: int
    inputs: str = ""
    skipped: list[str] = field(default_factory=list)

    def after(self, retry: "Result") -> "Result":
        """Return the result of the whole part, given that of another run of its skipped tests."""
        if retry.has_passed and retry.skipped == self.skipped:
            return self
        return replace(retry, seconds=self.seconds + retry.seconds)


@dataclass
class Record:
    """What earlier runs have left.

    Attributes:
        unfinished: the commit of a run of all parts that has not reached its end, if any.
        parts: the latest result of each test file.
    """

    unfinished: str = ""
    parts: dict[str, Result] = field(default_factory=dict)

    @classmethod
    def load(cls) -> "Record":
        """Read the file.

        Raises:
            ValueError: it is damaged, or has another format.
        """
        if not Path(RESULTS).exists():
            return cls()
        try:
            stored = json.loads(Path(RESULTS).read_text())
            if stored["format"] != FORMAT:
                raise ValueError(f"its format is not {FORMAT}")
            parts = {name: Result(**fields) for name, fields in stored["parts"].items()}
            return cls(stored["unfinished"], parts)
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise ValueError(f"cannot read {RESULTS} ({error}); restore or delete it") from error

    def save(self) -> None:
        """Replace the file atomically. Each part has one line, so that git can merge changes."""
        parts = sorted(self.parts.items())
        lines = ",\n".join(f"{json.dumps(name)}: {json.dumps(asdict(one))}" for name, one in parts)
        head = f'{{"format": {FORMAT}, "unfinished": "{self.unfinished}", "parts": {{'
        draft = Path(RESULTS).with_suffix(".new")
        draft.write_text(f"{head}\n{lines}\n}}}}\n")
        draft.replace(RESULTS)


def table(results: Mapping[str, Result | None]) -> str:
    """Return one line for each part, and a total. None stands for a part that has not run."""
    rows = [("part", "outcome", "commit", "time")]
    for name, result in results.items():
        if result is None:
            rows.append((name, "not run", "", ""))
            continue
        outcome = "passed" if result.has_passed else "FAILED"
        outcome += f", {len(result.skipped)} skipped" if result.skipped else ""
        minutes, seconds = divmod(result.seconds, 60)
        rows.append((name, outcome, result.commit[:8], f"{minutes}:{seconds:02}"))
    part, outcome = (max(len(row[column]) for row in rows) for column in (0, 1))
    lines = [f"{a:{part}}  {b:{outcome}}  {c:8}  {d:>6}".rstrip() for a, b, c, d in rows]
    outcomes = [result and result.has_passed for result in results.values()]
    passed, failed, missing = map(outcomes.count, (True, False, None))
    return "\n".join([*lines, f"{passed} passed, {failed} failed, {missing} not run"])
