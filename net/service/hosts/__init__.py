"""Network hosts: scheduling, their desired state, and their agents' reports."""
