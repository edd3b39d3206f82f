"""The released path of `dashboard.page_context`; this module only forwards."""

from dashboard.page_context import (
    PAGES_MAX,
    UNDO_S,
    Dashboard,
    View,
    log,
    optional,
    undoing,
    whole_number,
)
from dashboard.page_context import (
    PageContext as Visit,
)
from dashboard.page_context import (
    Resource as Thing,
)

__all__ = [
    "PAGES_MAX",
    "UNDO_S",
    "Dashboard",
    "Thing",
    "View",
    "Visit",
    "log",
    "optional",
    "undoing",
    "whole_number",
]
