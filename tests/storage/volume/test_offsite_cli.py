"""The commands for off-site backups refuse bad input before they reach a cloud."""

import pytest
from click.testing import CliRunner

from storage.volume.offsite.cli import SECRET_VARIABLE, offsite_group

ADD = "add-target far --access-key id"


@pytest.mark.parametrize(
    ("command", "message"),
    [
        (f"{ADD} http://localhost/b", "either --key-file or --new-key-file"),
        (f"{ADD} http://localhost --key-file key", "must be http"),
        (f"{ADD} http://localhost/b/../c --key-file key", "must be http"),
        (f"{ADD} ftp://localhost/b --key-file key", "must have the form"),
        (f"{ADD} http://id:secret@localhost/b --key-file key", "must not contain credentials"),
        (f"{ADD} http://localhost/b --key-file junk", "does not contain a key"),
        (f"{ADD} https://localhost/b --key-file key --ca-file junk", "not a certificate"),
        (f"{ADD} http://localhost/b --key-file key", f"in ${SECRET_VARIABLE}"),
        ("schedule disk far", "say what to keep"),
        ("schedule disk far --daily 1 --every 0s", "not between"),
        ("schedule disk far --daily 1 --every soon", "not between"),
    ],
)
def test_bad_input_is_refused(command, message, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "key").write_text("ab" * 32 + "\n")
    (tmp_path / "junk").write_text("junk")
    result = CliRunner().invoke(offsite_group, command.split(), env={SECRET_VARIABLE: None})
    assert result.exit_code
    assert message in f"{result.output} {result.exception}"
