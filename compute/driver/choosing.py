"""The released path of `compute.driver.loader`; this module only forwards."""

from compute.driver.loader import ENTRY_POINTS, OpenDriver, find_driver

__all__ = ["ENTRY_POINTS", "OpenDriver", "find_driver"]
