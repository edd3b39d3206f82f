"""The JSON schemas of the messages between the control process and its agents.

Run it with a release's Python to write agents.json into that release's folder:

    cd tests/released; ../../build/d155c9b8/.venv/bin/python agent_schemas.py d155c9b8
"""

import json
import sys
from pathlib import Path
from pkgutil import resolve_name

from pydantic import TypeAdapter

TYPES = {
    "compute document": ("compute.protocol.desired_state:Document", "compute.wanted:Document"),
    "compute report": ("compute.protocol.reports:Report", "compute.report:Report"),
    "compute sample": ("compute.protocol.samples:HostSample",),
    "net document": ("net.protocol.networks:Document", "net.wanted:Document"),
    "volume answer": ("volume.protocol:Answer", "volume.wanted:Answer"),
    "volume report": ("volume.protocol:Report", "volume.wanted:Report"),
}
"""Message → its type today, and in 0.2.0."""


def _without_prose(node):
    if isinstance(node, dict):
        return {
            key: _without_prose(value)
            for key, value in node.items()
            if key not in ("title", "description") or not isinstance(value, str)
        }
    return list(map(_without_prose, node)) if isinstance(node, list) else node


def schemas():
    """Return message → schema, for the version that runs this."""
    result = {}
    for message, paths in TYPES.items():
        for path in paths:
            try:
                adapter = TypeAdapter(resolve_name(path))
            except ImportError:
                continue
            result[message] = _without_prose(adapter.json_schema())
            break
    return result


if __name__ == "__main__":
    Path(sys.argv[1], "agents.json").write_text(json.dumps(schemas()) + "\n")
