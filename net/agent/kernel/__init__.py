"""Reads and changes the kernel's network state. These functions block, and run in threads."""
