"""The front: the one node that writes the log of a volume, and how all nodes reach it."""
