"""What images do, as functions of one transaction; they know no HTTP and touch no byte.

The names here are those that other services use.
"""

from image.service.images import (
    ACTIVE,
    DEACTIVATED,
    IMPORTING,
    QUEUED,
    SAVING,
    UPLOADING,
    Query,
    change,
    create,
    find,
    get,
    get_own,
    list_usage,
    remove,
    unhide,
)

__all__ = [
    "ACTIVE",
    "DEACTIVATED",
    "IMPORTING",
    "QUEUED",
    "SAVING",
    "UPLOADING",
    "Query",
    "change",
    "create",
    "find",
    "get",
    "get_own",
    "list_usage",
    "remove",
    "unhide",
]
