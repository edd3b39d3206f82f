"""Servers: their list, the form for a new one, and the tabs of one."""
