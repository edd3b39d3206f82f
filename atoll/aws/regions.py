"""A cloud is one region, which clients may call by any name unless the operator chose one.

Another name is an alias, and shows the same resources. Zones and buckets' locations follow it, but
ARNs never do: a policy that denies a resource must apply whatever the request is signed for.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from atoll.aws.routing import signed_region
from atoll.http.asgi import Scope

DEFAULT_REGION: Final = "us-east-1"


class Region(NamedTuple):
    """The cloud's region."""

    name: str = DEFAULT_REGION
    has_aliases: bool = True

    @property
    def required(self) -> str:
        """The name that a signature must have; empty if any will do."""
        return "" if self.has_aliases else self.name

    def name_in(self, scope: Scope) -> str:
        """Return the name by which a request calls the region."""
        return (self.has_aliases and signed_region(scope)) or self.name

    def is_called(self, name: str, scope: Scope) -> bool:
        """Return whether a parameter, which might also name something else, names the region."""
        is_like_aws = re.fullmatch(r"[a-z]{2}(-[a-z]{1,16}){1,2}-[0-9]", name) is not None
        return name in (self.name, self.name_in(scope)) or (self.has_aliases and is_like_aws)
