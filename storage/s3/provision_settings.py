"""The settings for a key and buckets that exist after each start."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from atoll.config import setting
from storage.auth.keys import FIXED_KEY_FORM, FIXED_KEY_RULE

ANONYMOUS_ACCESS: Final = ("none", "private", "download", "upload", "public")
SECRET_LENGTHS: Final = range(8, 257)
SECRET_RULE: Final = "must have 8 to 256 printable characters"  # noqa: S105


def is_valid_secret(secret: str) -> bool:
    """Return whether a secret that a person has chosen is acceptable."""
    return len(secret) in SECRET_LENGTHS and secret.isprintable()


def _check_access_key(key: str) -> str | None:
    return None if not key or FIXED_KEY_FORM.fullmatch(key) else FIXED_KEY_RULE


def _check_buckets(buckets: tuple[str, ...]) -> str | None:
    for bucket in buckets:
        from storage.s3.names import is_bucket_name  # slow to import, and rarely needed

        name, colon, access = bucket.partition(":")
        if not is_bucket_name(name):
            return f"{name!r} must be 3 to 63 lower-case letters, digits, '.' or '-'"
        if colon and access not in ANONYMOUS_ACCESS:
            return f"the access to {name} must be one of {', '.join(ANONYMOUS_ACCESS)}"
    return None


@dataclass(frozen=True, slots=True, kw_only=True)
class ProvisionSettings:
    """A key and buckets that exist after each start. Give all nodes the same values."""

    access_key: str = setting(
        "",
        "Replaces the access key of the first user in `users.toml`, and is a user name for the "
        "dashboard. Variable: `ATOLL_ACCESS_KEY` or `ATOLL_ACCESS_KEY_FILE`.",
        check=_check_access_key,
    )
    secret_key: str = setting(
        "",
        "Its secret, which is also the password for Swift and the dashboard. Variable: "
        "`ATOLL_SECRET_KEY` or `ATOLL_SECRET_KEY_FILE`.",
    )
    buckets: tuple[str, ...] = setting(
        (),
        "That user's buckets, which are created before requests are served. `NAME:download`, "
        "`NAME:upload` and `NAME:public` allow anonymous access. Variable: `ATOLL_BUCKETS` or "
        "`ATOLL_BUCKETS_FILE`, separated by commas.",
        check=_check_buckets,
    )

    def __post_init__(self) -> None:
        """Check the secret here, because the error for a single setting would show its value."""
        if bool(self.access_key) != bool(self.secret_key):
            raise ValueError("the access key and the secret key must be set together")
        if self.secret_key and not is_valid_secret(self.secret_key):
            raise ValueError(f"the secret key {SECRET_RULE}")
