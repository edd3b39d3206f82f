"""Every Python name that a released version offered still imports from its old path."""

import hashlib
import inspect
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

import pytest

from tests.released.public_names import members


@pytest.fixture(params=["df910c93", "8d4f489d", "d155c9b8"])
def frozen(request):
    """The folder of a release."""
    return Path(__file__).with_name(request.param)


def missing(module, name, *offered):
    """Return what is gone of one line of names.txt."""
    try:
        value = getattr(import_module(module), name)
    except (ImportError, AttributeError):
        return [f"{module}.{name}"]
    present = members(value) if isinstance(value, type) else ()
    gone = (one for one in offered if one not in present and not hasattr(value, one))
    return [f"{module}.{name}.{member}" for member in gone]


def test_every_name_is_still_there(frozen):
    lines = (frozen / "names.txt").read_text().splitlines()
    gone = [name for line in lines for name in missing(*line.split())]
    assert not gone, "forward these released names:\n" + "\n".join(gone)


def test_a_missing_name_is_noticed():
    assert missing("atoll.usage", "Usage", "amounts", "colour") == ["atoll.usage.Usage.colour"]
    assert missing("atoll.nothing", "Usage") == ["atoll.nothing.Usage"]


def incompatibility(path, *released):
    """Return why calls that fitted one line of signatures.txt no longer do, or None.

    In that file, `*name` is keyword-only, `/name` is positional-only, and `name=` has a default.
    """
    signature = inspect.signature(resolve_name(path))
    positional = [name.strip("/=") for name in released if not name.startswith("*")]
    if list(signature.parameters)[: len(positional)] != positional:
        return f"{path} must begin with the parameters {positional}"
    try:
        for passed in (released, [name for name in released if not name.endswith("=")]):
            unnamed = [name for name in passed if name.startswith("/")]
            signature.bind(*unnamed, **{name.strip("*="): None for name in passed[len(unnamed) :]})
        signature.bind_partial(*positional)
    except TypeError as error:
        return f"{path}: {error}"
    return None


def test_every_call_still_fits(frozen):
    lines = (frozen / "signatures.txt").read_text().splitlines()
    assert list(filter(None, (incompatibility(*line.split()) for line in lines))) == []


def test_a_changed_signature_is_noticed():
    assert incompatibility("atoll.failures.NotFoundError", "kind", "name") is None
    assert incompatibility("atoll.failures.NotFoundError", "kind", "id")
    assert incompatibility("atoll.failures.NotFoundError", "kind", "name=")
    assert incompatibility("atoll.failures.NotFoundError", "kind", "name", "*hint=")


def test_the_frozen_files_are_unchanged(frozen):
    """A rename that also edits them would pass every other test here."""
    digests = (line.split() for line in (frozen / "SHA256SUMS").read_text().splitlines())
    changed = [
        name
        for digest, name in digests
        if hashlib.sha256((frozen / name).read_bytes()).hexdigest() != digest
    ]
    assert changed == []
