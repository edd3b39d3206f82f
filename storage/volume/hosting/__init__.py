"""Volumes on a real node: its store, its devices, its peers, and the sockets of its process."""
