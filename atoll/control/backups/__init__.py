"""Backup copies of the services' tables, in the object store, where they survive a lost machine.

`snapshot` makes a copy and `shelf` keeps it in the store. `thinning` decides which copies are kept.
`copying` is the duty that does all of this every minute. `restoring` restores a copy on any node.
"""
