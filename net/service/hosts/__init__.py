"""Hosts: what is placed on each, what their agents are told, and what they report."""
