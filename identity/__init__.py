"""Keystone v3: users, their rights in projects and domains, and the catalog of services."""
