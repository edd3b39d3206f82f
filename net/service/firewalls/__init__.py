"""Firewalls (FWaaS v2): groups apply policies, which are ordered rules, to router interfaces."""
