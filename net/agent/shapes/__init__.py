"""Computes the desired interfaces, routes, rules and daemons of each namespace. No I/O."""
