"""Reachability checks: `walk` traces a packet through the tables; `remedies` suggests fixes."""
