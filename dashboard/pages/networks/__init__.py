"""Networks: their map, their list, public addresses, and access rules."""
