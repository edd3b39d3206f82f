"""Cinder's API, version 3, with one module for each resource."""
