"""The last day of the store's requests on all nodes, minute by minute. No I/O.

Workers report totals since their start. What a total has gained since the last sample is spread
evenly over that time, so an outage of a node or of the sampler loses detail, but no requests.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from storage.model.activity import (
    CLIENT_ERRORS,
    FIELDS,
    HISTOGRAM,
    RECEIVED,
    SENT,
    SERVER_ERRORS,
    quantile_s,
)

MINUTE_S: Final = 60
KEPT_S: Final = 86_400


@dataclass(slots=True)
class TrafficHistory:
    """The history.

    Attributes:
        minutes: start of a minute with requests → its counts; see `storage.model.activity`.
        workers: name → its start, the time of its last sample, and its totals then.
        sampled_s: the time of the last sample.
    """

    minutes: dict[int, list[float]] = field(default_factory=dict)
    workers: dict[str, tuple[float, float, Sequence[int]]] = field(default_factory=dict)
    sampled_s: float = 0.0

    def add(self, now_s: float, reports: Mapping[str, Mapping[str, Any]]) -> bool:
        """Add the workers' reports, by their names; return whether any had new requests."""
        has_changed, oldest_s = False, now_s - KEPT_S
        for name, report in reports.items():
            started_s, totals = report["started_s"], report["totals"]
            last = self.workers.get(name)
            _, since_s, before = (
                last if last and last[0] == started_s else (0, started_s, [0] * FIELDS)
            )
            self.workers[name] = started_s, now_s, totals
            if any(gains := [new - old for new, old in zip(totals, before, strict=True)]):
                self._spread(gains, min(since_s, now_s - 1), now_s)
                has_changed = True
        self.minutes = {
            at_s: one for at_s, one in self.minutes.items() if oldest_s <= at_s <= now_s
        }
        self.workers = {name: one for name, one in self.workers.items() if one[1] >= oldest_s}
        self.sampled_s = now_s
        return has_changed

    def _spread(self, gains: Sequence[int], start_s: float, end_s: float) -> None:
        first_s = int(max(start_s, end_s - KEPT_S)) // MINUTE_S * MINUTE_S
        for at_s in range(first_s, int(end_s) + 1, MINUTE_S):
            share = (min(at_s + MINUTE_S, end_s) - max(at_s, start_s)) / (end_s - start_s)
            counts = self.minutes.setdefault(at_s, [0] * FIELDS)
            for index, gain in enumerate(gains):
                if gain:
                    counts[index] = round(counts[index] + share * gain, 4)

    def periods(self, step_s: int, count: int) -> list[dict[str, float | None]]:
        """Return the rates and latencies of the last periods; the newest may be incomplete."""
        last_s = int(self.sampled_s - 1) // step_s * step_s
        return [
            self._period(at_s, step_s)
            for at_s in range(last_s - step_s * (count - 1), last_s + 1, step_s)
        ]

    def _period(self, at_s: int, step_s: int) -> dict[str, float | None]:
        minutes = (
            self.minutes.get(one, [0] * FIELDS) for one in range(at_s, at_s + step_s, MINUTE_S)
        )
        counts = [sum(column) for column in zip(*minutes, strict=True)]
        length_s = min(step_s, self.sampled_s - at_s)
        return {
            "start_s": at_s,
            "requests_per_s": sum(counts[HISTOGRAM:]) / length_s,
            "client_errors_per_s": counts[CLIENT_ERRORS] / length_s,
            "server_errors_per_s": counts[SERVER_ERRORS] / length_s,
            "received_bytes_per_s": counts[RECEIVED] / length_s,
            "sent_bytes_per_s": counts[SENT] / length_s,
            "latency_p50_s": quantile_s(counts[HISTOGRAM:], 0.5),
            "latency_p99_s": quantile_s(counts[HISTOGRAM:], 0.99),
        }

    def dump(self) -> dict[str, object]:
        """Return the stored form."""
        return {"minutes": list(self.minutes.items()), "workers": self.workers}

    @classmethod
    def load(cls, stored: Mapping[str, Any]) -> TrafficHistory:
        """Return the history in a stored form, which may be empty."""
        return cls(dict(stored.get("minutes", ())), dict(stored.get("workers", {})))
