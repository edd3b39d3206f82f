"""Volume groups, and the older API of consistency groups."""
