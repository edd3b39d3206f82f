"""The search for secrets in logs finds them: all clouds that tests run are looked through by it."""

from pathlib import Path

import pytest

from atoll.cluster import create_cluster, write_cluster
from atoll.world import real_world
from identity.tokens.encryption import TOKEN_PREFIX
from tests.cloud.told_secrets import secrets_in, secrets_of, told_secrets


def test_secrets_are_found(tmp_path: Path) -> None:
    world = real_world()
    write_cluster(world.disk, tmp_path, create_cluster(world))
    (tmp_path / "credentials.env").write_text("export ST_KEY='of-the-first-user'\n")
    (tmp_path / "log").mkdir()
    secrets = secrets_of(tmp_path)
    assert {"of-the-first-user"} < secrets
    for secret in secrets:
        (tmp_path / "log" / "atoll.log").write_text(f"harmless\nkey={secret}.\n")
        assert list(told_secrets(tmp_path, "harmless")) == [f"key={secret}."]


@pytest.mark.parametrize(
    "line",
    [
        TOKEN_PREFIX + "x" * 60,
        "GET /v1/AUTH_a/c/o?temp_url_sig=" + "0" * 40,
        "GET /c/o?X-Amz-Signature=" + "0" * 64,
        "a-key-that-was-made",
    ],
)
def test_what_lets_in_is_found(tmp_path: Path, line: str) -> None:
    made = secrets_in(
        "AWS_ACCESS_KEY_ID=harmless-and-long\nAWS_SECRET_ACCESS_KEY=a-key-that-was-made"
    )
    assert list(told_secrets(tmp_path, f"harmless-and-long\n{line}\n", made)) == [line]
