"""Glance's API (Images v2): handlers, their routes, and what the service declares."""

from image.declaration import SERVICE

__all__ = ["SERVICE"]
