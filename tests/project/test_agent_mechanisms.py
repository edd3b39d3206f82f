"""No service keeps its own QMP client, agent sync, lease queue or client of our APIs."""

import re
from fnmatch import fnmatch
from typing import NamedTuple

import pytest

from tests.project.source_tree import LAYERS, sources

SERVICES = LAYERS[LAYERS.index("identity") :]


class Mechanism(NamedTuple):
    """A pattern that only a copy of a shared module matches, and the files exempt from it."""

    shared: str
    pattern: str
    sample: str
    allowed: tuple[str, ...] = ()


MECHANISMS = (
    Mechanism(
        "atoll.qmp",
        r'\{"execute":',
        'request = {"execute": command}',
        ("compute/driver/libvirt/domain.py",),  # libvirt owns the socket, and forwards commands
    ),
    Mechanism(
        "atoll.agent.loop",
        r'\.listen\b.*\bCHANGED\b|body(\[|\.get\()"hosts"|\{"hosts": sorted\(',
        'if self._name in message.body["hosts"]:',
    ),
    Mechanism(
        "atoll.agent.epoch",
        r"epoch [<>] self\.|str\([\w.]*epoch\)\.encode",
        "if answer.epoch < self._epoch:",
    ),
    Mechanism(
        "atoll.agent.revisions",
        r"revision\) <|revision if [\w.]*epoch ==",
        "since = revision if epoch == work.epoch else 0",
    ),
    Mechanism(
        "atoll.agent.liveness",
        r"(?m)^\w*(SILENCE|FENCE|BEAT|CALL_DEADLINE)_M?S\w*(: Final)? = \d",
        "SILENCE_MS_MAX = 35_000",
        # Timeouts of transfers, and of calls within one host.
        ("image/*", "compute/driver/*", "compute/console/*", "net/protocol/taps.py"),
    ),
    Mechanism(
        "atoll.saga.Leases",
        r'held_until_ms("?\]? ?[<>=]|":)',
        'if row["held_until_ms"] > time_ms:',
        ("*/migrations/*",),
    ),
    Mechanism("atoll.saga.run_step", r"\.steps\[.*position", "saga.steps[progress.position]"),
    Mechanism(
        "atoll.client.session", r'/auth/tokens"', 'f"{url}/v3/auth/tokens"', ("identity/api/*",)
    ),
    Mechanism("atoll.client.internal", r"operations\.ask\(", "await compute.operations.ask("),
)


@pytest.mark.parametrize("mechanism", MECHANISMS, ids=lambda mechanism: mechanism.shared)
def test_no_service_has_a_copy(mechanism):
    pattern = re.compile(mechanism.pattern)
    assert pattern.search(mechanism.sample)
    copies = [
        f"{source.name}: {match[0]}"
        for source in sources(*SERVICES)
        if not any(fnmatch(source.name, allowed) for allowed in mechanism.allowed)
        for match in pattern.finditer(source.text)
    ]
    assert not copies, f"use {mechanism.shared}"
