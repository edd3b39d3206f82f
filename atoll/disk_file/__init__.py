"""Presents an NBD export as a raw file, for users that cannot speak NBD.

    file → FUSE → nbdfuse → qemu-storage-daemon → the NBD server

QEMU is the client of the server, because it reconnects and repeats the requests in flight. Its own
FUSE export must never be used: some versions, such as 7.2, reuse the buffer of a write that is
still in flight, and so store wrong data without an error.
"""
