"""Translates the numbers of this node's keeper into the statistics of Swift's daemons.

Source: `swift/common/middleware/recon.py`. A single duty of the keeper can correspond to several
daemons. Values without a counterpart are null, as they are in Swift before a daemon's first round.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum
from typing import TypeAlias

from atoll.metrics import Metric
from storage.metrics import KEEPER_ROUND_ENDED, KEEPER_ROUND_SECONDS, OUTBOX_ENTRIES

Numbers: TypeAlias = Callable[[Metric], Mapping[tuple[str, ...], float]]
"""Returns the values of a metric for the whole node, by the values of its labels."""


class _Fact(Enum):
    """A fact about the last round of a duty."""

    ENDED = "when it ended, in seconds since 1970"
    SECONDS = "how long it took"
    MINUTES = "the same in minutes"
    NOTHING = "what nobody here counts"


_REPLICATION = {
    "replication_time": _Fact.SECONDS,
    "replication_last": _Fact.ENDED,
    "replication_stats": _Fact.NOTHING,
}
_OBJECT_REPLICATION = {
    **_REPLICATION,
    "replication_time": _Fact.MINUTES,
    "object_replication_time": _Fact.MINUTES,
    "object_replication_last": _Fact.ENDED,
}
_CHECKS: Mapping[str, tuple[str, Mapping[str, _Fact]]] = {
    "replication": ("replicator", _OBJECT_REPLICATION),
    "replication/object": ("replicator", _OBJECT_REPLICATION),
    "replication/account": ("replicator", _REPLICATION),
    "replication/container": ("replicator", _REPLICATION),
    "reconstruction/object": (
        "reconstructor",
        {
            "object_reconstruction_last": _Fact.ENDED,
            "object_reconstruction_time": _Fact.MINUTES,
        },
    ),
    "updater/container": ("updater", {"container_updater_sweep": _Fact.SECONDS}),
    "updater/object": (
        "updater",
        {
            "object_updater_sweep": _Fact.SECONDS,
            "object_updater_last": _Fact.ENDED,
            "object_updater_stats": _Fact.NOTHING,
        },
    ),
    **{
        f"auditor/{kind}": (
            "auditor",
            {
                f"{kind}_audits_passed": _Fact.NOTHING,
                f"{kind}_audits_failed": _Fact.NOTHING,
                f"{kind}_audits_since": _Fact.ENDED,
                f"{kind}_auditor_pass_completed": _Fact.SECONDS,
            },
        )
        for kind in ("account", "container")
    },
    "auditor/object": (
        "auditor",
        dict.fromkeys(("object_auditor_stats_ALL", "object_auditor_stats_ZBF"), _Fact.NOTHING),
    ),
    "expirer/object": (
        "expirer",
        {"object_expiration_pass": _Fact.SECONDS, "expired_last_pass": _Fact.NOTHING},
    ),
    "driveaudit": ("auditor", {"drive_audit_errors": _Fact.NOTHING}),
    "sharding": (
        "",
        dict.fromkeys(("sharding_stats", "sharding_time", "sharding_last"), _Fact.NOTHING),
    ),
    "relinker": ("", dict.fromkeys(("devices", "workers"), _Fact.NOTHING)),
}


def daemon_check(check: str, numbers: Numbers, now_s: float) -> dict[str, float | None] | None:
    """Return the document for a daemon's check, or None if there is no such check.

    Args:
        check: the path below `/recon/`.
        now_s: the time in seconds since 1970.
    """
    if check == "async":
        owed = int(sum(numbers(OUTBOX_ENTRIES).values()))
        return {"async_pending": owed, "async_pending_last": now_s}
    if check not in _CHECKS:
        return None
    duty, facts = _CHECKS[check]
    ended_s = numbers(KEEPER_ROUND_ENDED).get((duty,))
    if ended_s is None:
        return dict.fromkeys(facts)
    took_s = numbers(KEEPER_ROUND_SECONDS)[(duty,)]
    values = {_Fact.ENDED: ended_s, _Fact.SECONDS: took_s, _Fact.MINUTES: took_s / 60}
    return {name: values.get(fact) for name, fact in facts.items()}
