"""Puts the native front (`native.front`) into a worker. See docs/design/native-reads.md.

`fast_path` connects it to the HTTP server, `table` holds its grants, and `opening` assembles both.
"""
