"""Firewalls (FWaaS v2): a group applies policies, which are lists of rules, to routers."""
