"""The released path of `orchestration.resources.resource_type`; this module only forwards."""

from orchestration.resources.resource_type import (
    Child,
    Children,
    Job,
    RefusedError,
    Store,
    StoreAnswer,
)
from orchestration.resources.resource_type import ResourceType as Kind

__all__ = ["Child", "Children", "Job", "Kind", "RefusedError", "Store", "StoreAnswer"]
