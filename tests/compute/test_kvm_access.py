"""What `atoll doctor` says about KVM is what guests get."""

import os
from types import SimpleNamespace

import pytest

from compute.driver import diagnosis
from compute.driver.qemu import program, users


@pytest.mark.parametrize(
    ("uid", "mode", "gid", "words"),
    [
        (0, 0o600, 0, "chgrp kvm"),
        (0, 0o660, 36, "test guest"),
        (1, 0o660, 37, "--add-subgids 37-37"),
        (1, 0o660, 36, "test guest"),
    ],
)
def test_why_guests_are_emulated(tmp_path, monkeypatch, uid, mode, gid, words):
    async def hangs(_accelerator, guests):
        assert {"--groups=36", "--setgid=36"} & set(guests.command(0))
        return False

    device = SimpleNamespace(
        exists=lambda: True, stat=lambda: SimpleNamespace(st_mode=mode, st_gid=gid)
    )
    (tmp_path / "ids").write_text("1:100000:65536\n1:36:1\n")
    monkeypatch.setattr(os, "geteuid", lambda: uid)
    monkeypatch.setattr(users, "KVM", device)
    monkeypatch.setattr(users, "_RANGES", [tmp_path / "ids"] * 2)
    monkeypatch.setattr(program, "runs_guests", hangs)
    monkeypatch.setattr(diagnosis, "find_program", str)
    monkeypatch.setattr(diagnosis, "check_user_namespaces", str)
    assert words in diagnosis.check_kvm(device)
