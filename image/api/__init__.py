"""Glance's API (Images v2), with one module for each resource."""
