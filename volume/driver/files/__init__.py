"""Disks that are files in a folder, served by `qemu-storage-daemon` over NBD."""
