"""What an operator can set about the S3 API."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from atoll.aws.regions import DEFAULT_REGION, Region
from atoll.config import setting

_REGION = re.compile(r"[a-z0-9-]{0,63}")
_DOMAIN = re.compile(r"[a-z0-9.-]{1,253}")
_ORIGIN = re.compile(r"[\w.:/*\[\]+-]+", re.ASCII)
_WEBHOOK_ARN = re.compile(r"arn:minio:sqs:[^:]*:([^:]+):webhook")
_DEFAULT_DOMAINS = ("s3.localhost", "localhost")


def _check_region(region: str) -> str | None:
    return None if _REGION.fullmatch(region) else "must be a name such as us-east-1"


def _check_domains(domains: tuple[str, ...]) -> str | None:
    return None if all(map(_DOMAIN.fullmatch, domains)) else "must be domain names in lower case"


def _check_origins(origins: tuple[str, ...]) -> str | None:
    is_valid = all(_ORIGIN.fullmatch(one) and one.count("*") <= 1 for one in origins)
    return None if is_valid else "must be origins such as https://*.example, with at most one star"


_OWNERSHIPS = ("BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter")


def _check_ownership(ownership: str) -> str | None:
    return None if ownership in _OWNERSHIPS else f"must be one of {', '.join(_OWNERSHIPS)}"


TARGET_SCHEMES = ("amqp", "amqps", "http", "https", "redis")
"""Where events can be sent; `storage.s3.events.targets` has a class for each."""


def check_targets(targets: Mapping[str, str]) -> str | None:
    """Return what is wrong with the configured targets, or None."""
    for arn, url in targets.items():
        if not arn.startswith("arn:"):
            return "must have names that begin with arn:"
        if urlsplit(url).scheme not in TARGET_SCHEMES or not urlsplit(url).hostname:
            return f"must be URLs of {', '.join(TARGET_SCHEMES)}"
    return None


def check_remotes(targets: Mapping[str, str]) -> str | None:
    """Return what is wrong with the configured remote buckets, or None."""
    for arn, url in targets.items():
        parts = urlsplit(url)
        if not arn.startswith("arn:"):
            return "must have names that begin with arn:"
        if parts.scheme not in ("http", "https") or not parts.hostname or not parts.username:
            return "must be URLs as https://ACCESS_KEY:SECRET@host/bucket"
        if not parts.path.strip("/") or "/" in parts.path.strip("/"):
            return "must name one bucket in their path"
    return None


def webhook_name(arn: str) -> str:
    """Return the name in MinIO's ARN of a webhook, whatever its region; empty for other ARNs."""
    match = _WEBHOOK_ARN.fullmatch(arn)
    return match[1] if match else ""


def check_endpoint(url: str) -> str | None:
    """Return what is wrong with a webhook's URL, or None."""
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        is_valid = False
    return None if is_valid else "must be an http or https URL"


def check_auth_token(token: str) -> str | None:
    """Return what is wrong with a webhook's token, or None."""
    return None if token.isascii() and token.isprintable() else "must be printable ASCII"


@dataclass(frozen=True, slots=True, kw_only=True)
class MinioWebhook:
    """A webhook that receives events as from MinIO."""

    endpoint: str = setting("", "The URL that events are posted to.", check=check_endpoint)
    auth_token: str = setting(
        "",
        "The value of the Authorization header. A single word is sent as a bearer token.",
        check=check_auth_token,
    )

    def __post_init__(self) -> None:
        """Refuse a table without an endpoint."""
        if not self.endpoint:
            raise ValueError("a webhook needs an endpoint")


@dataclass(frozen=True, slots=True, kw_only=True)
class S3Settings:
    """The S3 API: names, signatures and limits."""

    region: str = setting(
        "",
        "The cloud's region, in all APIs. If empty, it is us-east-1.",
        check=_check_region,
    )
    region_aliases: bool | None = setting(
        None,
        "Whether AWS's clients may call the region by any other name. By default they may unless "
        "`region` is set.",
    )
    domains: tuple[str, ...] = setting(
        _DEFAULT_DOMAINS,
        "Domains for virtual-hosted buckets: photos.s3.localhost is the bucket photos.",
        check=_check_domains,
    )
    minio_compatibility: bool = setting(
        False,
        "Whether to behave like MinIO where it differs from AWS: for example, new buckets ignore "
        "ACLs, limited users can list their buckets, buckets without CORS rules allow any origin, "
        "and keys lose leading slashes. See [all differences]"
        "(../how-to/replace-minio.md#minios-behaviour).",
    )
    minio_metrics_public: bool = setting(
        False, "Whether anybody may scrape `/minio/v2/metrics/` without a token."
    )
    cors_origins: tuple[str, ...] = setting(
        (),
        "Origins whose pages may use buckets without CORS rules; each may contain one `*`. If it "
        "is empty, none may, or all with `minio_compatibility`.",
        check=_check_origins,
    )
    loopback_is_secure: bool = setting(
        True,
        "Whether `aws:SecureTransport` is true in S3 for a connection over loopback without a "
        "proxy's headers. CDK's buckets deny all other plain HTTP.",
    )
    signature_v2: bool = setting(True, "Whether Signature Version 2 is accepted.")
    native_reads: bool = setting(
        True,
        "Whether workers answer common GETs and HEADs of objects in C, which takes much less CPU "
        "time. The responses are the same either way.",
    )
    object_size_bytes_max: int = setting(
        5 * 2**30, "Largest object or part that one request may store.", low=1, high=2**44
    )
    document_bytes_max: int = setting(
        2 * 2**20, "Maximum size of an XML or JSON request body.", low=65_536, high=2**26
    )
    buckets_max: int = setting(
        10_000, "Maximum number of buckets per account.", low=1, high=1_000_000
    )
    keep_deleted_days: int = setting(
        0,
        "New buckets keep deleted and overwritten objects for this many days, as with `atoll "
        "bucket set --keep-deleted`. With 0, they have no versioning.",
        low=0,
        high=36_500,
    )
    ownership_default: str = setting(
        "ObjectWriter",
        "Default object ownership of buckets: ObjectWriter, BucketOwnerPreferred or "
        "BucketOwnerEnforced, which disables ACLs.",
        check=_check_ownership,
    )
    website_domains: tuple[str, ...] = setting(
        ("s3-website.localhost",),
        "Domains whose sub-domains are the websites of buckets.",
        check=_check_domains,
    )
    kms_key_file: Path | None = setting(
        None, "TOML file with the master keys of SSE-KMS; without it there is only aws/s3."
    )
    sse_c_requires_tls: bool = setting(
        False, "Whether requests with customer-provided keys (SSE-C) require TLS."
    )
    lifecycle_interval_s: float = setting(
        3600.0, "How often the lifecycle rules of all buckets are applied.", low=1, high=86_400
    )
    lifecycle_day_s: float = setting(
        86_400.0,
        "Length of a day in lifecycle rules. Shorten it to test rules.",
        low=1,
        high=86_400,
    )
    notification_targets: dict[str, str] = setting(
        {},
        "Targets of bucket notifications. Maps each ARN to the URL of a webhook (http, https), "
        "Redis (redis://host/0?list=name, or ?channel=name) or AMQP 0-9-1 (amqp or "
        "amqps://host/vhost?exchange=name&routing_key=key).",
        check=check_targets,
    )
    minio_webhook_targets: Mapping[str, MinioWebhook] = setting(
        {},
        "Webhooks that receive events in MinIO's format, as `[s3.minio_webhook_targets.NAME]`. "
        "The ARN of each is `arn:minio:sqs::NAME:webhook`.",
    )
    notification_interval_s: float = setting(
        0.5, "How often the keeper looks for new events.", low=0.01, high=3600
    )
    notification_timeout_s: float = setting(
        10.0, "Timeout for delivering an event to a target.", low=0.1, high=600
    )
    notification_age_s_max: float = setting(
        86_400.0, "Age at which undelivered events are dropped.", low=1, high=10**8
    )
    notification_backlog_max: int = setting(
        10_000,
        "Maximum number of queued events per target; the oldest are dropped first.",
        low=1,
        high=1_000_000,
    )
    access_log_interval_s: float = setting(
        300.0, "How often a worker writes the access logs of buckets.", low=1, high=86_400
    )
    inventory_interval_s: float = setting(
        600.0, "How often the keeper looks for inventories that are due.", low=1, high=86_400
    )
    replication_targets: dict[str, str] = setting(
        {},
        "Targets of bucket replication. Maps each ARN to "
        "https://ACCESS_KEY:SECRET@host/bucket?region=name.",
        check=check_remotes,
    )
    replication_timeout_s: float = setting(
        60.0, "Timeout for the target to accept each piece of an object.", low=1, high=3600
    )
    replication_interval_s: float = setting(
        60.0,
        "Interval between scans for objects that existed before their replication rule.",
        low=0.1,
        high=86_400,
    )

    def __post_init__(self) -> None:
        """Fill in the defaults that depend on other settings."""
        if self.minio_compatibility and self.domains is _DEFAULT_DOMAINS:
            object.__setattr__(self, "domains", _DEFAULT_DOMAINS[:1])
        if self.minio_compatibility and not self.cors_origins:
            object.__setattr__(self, "cors_origins", ("*",))
        if self.region_aliases is None:
            object.__setattr__(self, "region_aliases", not self.region)
        object.__setattr__(self, "region", self.region or DEFAULT_REGION)

    def is_minio_webhook(self, arn: str) -> bool:
        """Return whether an ARN names one of `minio_webhook_targets`, and no other target."""
        is_known = webhook_name(arn) in self.minio_webhook_targets
        return is_known and arn not in self.notification_targets

    def stored_key(self, key: str) -> str:
        """Return the name of the object that a client's key refers to."""
        return (key.lstrip("/") or key) if self.minio_compatibility else key

    @property
    def aws_region(self) -> Region:
        """The region, with its rule for other names."""
        return Region(self.region, bool(self.region_aliases))
