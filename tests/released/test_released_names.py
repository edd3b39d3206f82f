"""Every Python name that a released version offered still imports from its old path."""

import hashlib
from importlib import import_module
from pathlib import Path

from tests.released.public_names import members

FROZEN = Path(__file__).with_name("df910c93")


def missing(module, name, *offered):
    """Return what is gone of one line of names.txt."""
    try:
        value = getattr(import_module(module), name)
    except (ImportError, AttributeError):
        return [f"{module}.{name}"]
    present = members(value) if isinstance(value, type) else ()
    gone = (one for one in offered if one not in present and not hasattr(value, one))
    return [f"{module}.{name}.{member}" for member in gone]


def test_every_name_is_still_there():
    lines = (FROZEN / "names.txt").read_text().splitlines()
    gone = [name for line in lines for name in missing(*line.split())]
    assert not gone, "forward these released names:\n" + "\n".join(gone)


def test_a_missing_name_is_noticed():
    assert missing("atoll.usage", "Usage", "amounts", "colour") == ["atoll.usage.Usage.colour"]
    assert missing("atoll.nothing", "Usage") == ["atoll.nothing.Usage"]


def test_the_frozen_files_are_unchanged():
    """A rename that also edits them would pass every other test here."""
    digests = (line.split() for line in (FROZEN / "SHA256SUMS").read_text().splitlines())
    changed = [
        name
        for digest, name in digests
        if hashlib.sha256((FROZEN / name).read_bytes()).hexdigest() != digest
    ]
    assert changed == []
