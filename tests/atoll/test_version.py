"""The version names the commit, wherever Atoll was installed from."""

import json

import pytest

from atoll import __version__
from atoll.version import full_version

COMMIT = "5676229e" + "0" * 32
MAIN = "ref: refs/heads/main\n"
PIP = json.dumps({"vcs_info": {"commit_id": COMMIT}})
RECORD = f"atoll-{__version__}.dist-info/direct_url.json"


@pytest.mark.parametrize(
    ("files", "suffix"),
    [
        ({".git/HEAD": f"{COMMIT}\n"}, "+5676229e"),
        ({".git/HEAD": MAIN, ".git/refs/heads/main": f"{COMMIT}\n"}, "+5676229e"),
        ({".git/HEAD": MAIN, ".git/packed-refs": f"# x\n{COMMIT} refs/heads/main\n"}, "+5676229e"),
        (
            {".git": "gitdir: g/w\n", "g/w/HEAD": MAIN, "g/w/commondir": "..\n"}
            | {"g/refs/heads/main": COMMIT},
            "+5676229e",
        ),
        ({RECORD: PIP}, "+5676229e"),
        ({RECORD: '{"archive_info": {}}'}, ""),
        ({".git/HEAD": MAIN}, ""),
        ({}, ""),
    ],
)
def test_full_version(tmp_path, files, suffix):
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert full_version(tmp_path) == __version__ + suffix
