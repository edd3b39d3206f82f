"""Shows whether the processes of real nodes have reached an `atoll.branch.Branch`."""

from pathlib import Path

from tests.model_checker.client import retry
from tests.model_checker.cluster import Cluster
from tests.model_checker.model import Unavailable

DEADLINE_S = 10
# The counters may be compiled, which rules out a patch. Every role's process is a fork.
_SITECUSTOMIZE = """
import json, os, threading, time
from atoll.branch import branches

def watch():
    while not branches().get({name!r}):
        time.sleep(0.5)
    os.write(2, json.dumps(dict(level="info", event={name!r})).encode() + b"\\n")

os.register_at_fork(after_in_child=lambda: threading.Thread(target=watch, daemon=True).start())
"""


def log_branch(name: str, folder: Path, monkeypatch) -> None:
    """Make the processes of a later `Cluster` with `is_forked=False` log that they reached it."""
    (folder / "sitecustomize.py").write_text(_SITECUSTOMIZE.format(name=name))
    monkeypatch.setenv("PYTHONPATH", str(folder))


def check_branch(name: str, cluster: Cluster) -> None:
    """Raise Violation unless a node has logged the branch."""

    def check() -> None:
        if not any(event["event"] == name for node in cluster.nodes for event in node.events()):
            raise Unavailable(f"no process has reached the branch {name!r}")

    retry(check, deadline_s=DEADLINE_S)
