"""Reads and changes the kernel. All of this blocks, and runs in threads."""
