"""The lifecycle rule that, together with versioning, keeps deleted objects for some days."""

from __future__ import annotations

from typing import Final

from atoll.aws.xml import Content

RULE_ID: Final = "atoll-keep-deleted"


def keep_deleted_rule(days: int) -> Content:
    """Return a rule that removes replaced versions after some days, and then their markers."""
    return (
        ("ID", RULE_ID),
        ("Filter", (("Prefix", ""),)),
        ("Status", "Enabled"),
        ("Expiration", (("ExpiredObjectDeleteMarker", True),)),
        ("NoncurrentVersionExpiration", (("NoncurrentDays", days),)),
    )
