"""Backup copies of the services' tables, in the object store, where they survive a lost machine.

`snapshot` makes a copy, `repository` keeps it in the store, and `retention` decides for how long.
`copying` is the duty that does all of this every minute. `restoring` restores a copy on any node.
"""
