"""The rate limits' section of the configuration."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.config import setting
from storage.ratelimit.rates import check_rates


@dataclass(frozen=True, slots=True, kw_only=True)
class RateLimitSettings:
    """Rate limits over all workers of a node; the names in Swift's own configuration are given."""

    enabled: bool = setting(
        False,
        "Whether requests are limited at all, be it by the settings here or by an account's "
        "X-Account-Sysmeta-Global-Write-Ratelimit, which a reseller administrator sets.",
    )
    account_per_s: float = setting(
        0.0,
        "Containers that may be made or deleted in an account each second; 0 for no limit "
        "(account_ratelimit).",
        low=0,
        high=1e6,
    )
    container_per_s: dict[str, float] = setting(
        {},
        "Writes of objects to a container each second, by the number of objects in it: "
        '{"100" = 50.0, "1000" = 10.0} has no limit below 100, falls from 50 to 10 and stays there '
        "(container_ratelimit_SIZE).",
        check=check_rates,
    )
    listing_per_s: dict[str, float] = setting(
        {},
        "Listings of a container each second, in the same way (container_listing_ratelimit_SIZE).",
        check=check_rates,
    )
    wait_s_max: float = setting(
        60.0,
        "How long a request is held back; those that would have to wait longer are refused "
        "(max_sleep_time_seconds).",
        low=0,
        high=3600,
    )
    idle_s_max: float = setting(
        5.0,
        "A budget that was not used up for so long may catch up (rate_buffer_seconds).",
        low=0,
        high=3600,
    )
    unlimited_accounts: tuple[str, ...] = setting(
        (), "Accounts that no limit holds for (account_whitelist)."
    )
    refused_accounts: tuple[str, ...] = setting(
        (), "Accounts whose requests get 497 from Swift and 403 from S3 (account_blacklist)."
    )
